package controllers_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/cron"
)

type (
	timetable     = kind.Object[timetableSpec, cron.Status]
	timetableSpec struct {
		cron.Spec `json:",inline"`
		Label     string `json:"label,omitempty"`
	}
	trip       = kind.Object[struct{}, tripStatus]
	tripStatus struct {
		Phase      string             `json:"phase,omitempty"`
		Conditions []metav1.Condition `json:"conditions,omitempty"`
	}
)

var (
	timetables     = kind.Must(cron.Define[timetableSpec]("example.com/v1", "Timetable"))
	trips          = kind.Must(kind.Define[struct{}, tripStatus]("example.com/v1", "Trip"))
	scheduledTrips = cron.Schedules[timetableSpec, *trip]{Kind: timetables, Runs: trips, NewRun: func(s *timetable) (*trip, error) {
		return &trip{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"line": s.Spec.Label}}}, nil
	}}
)

// schedulePlane has one schedule, which was created at midnight. Times are minutes since then.
type schedulePlane struct {
	*controllertest.ControlPlane
	t        *testing.T
	midnight time.Time
}

func withSchedule(t *testing.T, spec cron.Spec, test func(t *testing.T, p *schedulePlane)) {
	synctest.Test(t, func(t *testing.T) {
		p := &schedulePlane{t: t, midnight: time.Now()}
		p.ControlPlane = controllertest.New(t, controllertest.Kinds(timetables.Kind(), trips.Kind()),
			controllertest.Admission(scheduledTrips.Admission()), controllertest.Timeout(24*time.Hour))
		s := timetables.New()
		s.Namespace, s.Name, s.Spec.Spec = "default", "bus", spec
		controllertest.Create(p.ControlPlane, timetables, s)
		test(t, p)
	})
}

// startController runs a controller with its own caches, until stop is called or the test ends.
func (p *schedulePlane) startController(c client.Client) (stop func()) {
	m, err := controller.NewManager(c, controller.ManagerConfig{})
	require.NoError(p.t, err)
	require.NoError(p.t, scheduledTrips.Register(m))
	ctx, stop := context.WithCancel(p.t.Context())
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()
	p.t.Cleanup(func() { require.NoError(p.t, <-done) })
	return stop
}

// runsAt waits for a time, and returns the times of the runs that exist then.
func (p *schedulePlane) runsAt(minute time.Duration) (minutes []int64) {
	time.Sleep(time.Until(p.midnight.Add(minute * time.Minute)))
	synctest.Wait()
	for _, run := range controllertest.List(p.ControlPlane, trips, "default") {
		seconds, err := strconv.ParseInt(strings.TrimPrefix(run.Name, "bus-"), 10, 64)
		require.NoError(p.t, err)
		minutes = append(minutes, (seconds-p.midnight.Unix())/60)
	}
	return minutes
}

func (p *schedulePlane) runName(minute int64) string {
	return fmt.Sprint("bus-", p.midnight.Unix()+60*minute)
}

func (p *schedulePlane) report(minute int64, status tripStatus) {
	controllertest.MutateStatus(p.ControlPlane, trips, "default", p.runName(minute), func(run *trip) { run.Status = status })
}

func (p *schedulePlane) edit(change func(*timetableSpec)) {
	controllertest.Mutate(p.ControlPlane, timetables, "default", "bus", func(s *timetable) { change(&s.Spec) })
}

func (p *schedulePlane) events() (reasons []string) {
	for _, event := range controllertest.List(p.ControlPlane, kind.Event, "default") {
		reasons = append(reasons, event.Reason)
	}
	return reasons
}

// An earlier release accepted expressions of any length.
func TestStoredLongScheduleKeepsWorking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		upgraded := false
		served := timetables.With(kind.Strategy{Validate: func(obj, old kind.Instance) field.ErrorList {
			if !upgraded {
				return nil
			}
			return timetables.Kind().Validate(obj, old)
		}})
		p := &schedulePlane{t: t, midnight: time.Now()}
		p.ControlPlane = controllertest.New(t, controllertest.Kinds(served.Kind(), trips.Kind()),
			controllertest.Admission(scheduledTrips.Admission()), controllertest.Timeout(24*time.Hour))
		s := timetables.New()
		s.Namespace, s.Name, s.Spec.Cron = "default", "bus", "*/10 * * * "+strings.Repeat("0-7,", 300_000)
		controllertest.Create(p.ControlPlane, timetables, s)

		upgraded, s.Name = true, "new"
		_, err := client.For(p.Client, timetables).Create(t.Context(), s)
		require.ErrorContains(t, err, "want at most 1024")
		p.startController(p.Client)
		require.Equal(t, []int64{10}, p.runsAt(15))
		p.edit(func(s *timetableSpec) { s.Label, s.Suspend = "night", true })
		require.Equal(t, []int64{10}, p.runsAt(25))
		controllertest.Delete(p.ControlPlane, timetables, "default", "bus")
	})
}

func TestScheduleConcurrency(t *testing.T) {
	spec := cron.Spec{Cron: "*/10 * * * *", ConcurrencyPolicy: "Forbid", StartingDeadlineSeconds: new(int32(300))}
	withSchedule(t, spec, func(t *testing.T, p *schedulePlane) {
		p.startController(p.Client)
		require.Equal(t, []int64{10}, p.runsAt(32))
		p.report(10, tripStatus{Phase: "Succeeded"})
		require.Equal(t, []int64{10, 30}, p.runsAt(32))
		p.runsAt(46)
		p.report(30, tripStatus{Phase: "Succeeded"})
		require.Equal(t, []int64{10, 30}, p.runsAt(47))
		require.Equal(t, []string{"MissSchedule"}, p.events())

		p.edit(func(s *timetableSpec) { s.ConcurrencyPolicy, s.StartingDeadlineSeconds = "", nil })
		require.Equal(t, []int64{10, 30, 50, 60}, p.runsAt(61))
		p.edit(func(s *timetableSpec) { s.ConcurrencyPolicy = "Replace" })
		require.Equal(t, []int64{10, 30, 70}, p.runsAt(71))
	})
}

func TestScheduleHistory(t *testing.T) {
	withSchedule(t, cron.Spec{Cron: "@every 1m"}, func(t *testing.T, p *schedulePlane) {
		p.startController(p.Client)
		p.runsAt(8)
		condition := func(name string, status metav1.ConditionStatus) tripStatus {
			return tripStatus{Conditions: []metav1.Condition{{Type: name, Status: status}}}
		}
		for minute, status := range map[int64]tripStatus{
			1: condition("Failed", "False"), 2: condition("Complete", "True"), 3: condition("Failed", "True"),
			4: {Phase: "Canceled"}, 5: {Phase: "Failed"}, 6: {Phase: "Succeeded"}, 7: {Phase: "Succeeded"},
		} {
			p.report(minute, status)
		}
		require.Equal(t, []int64{1, 2, 5, 6, 7, 8}, p.runsAt(8))
		p.edit(func(s *timetableSpec) {
			s.SuccessfulRunsHistoryLimit, s.FailedRunsHistoryLimit = new(int32(2)), new(int32(0))
		})
		require.Equal(t, []int64{1, 6, 7, 8}, p.runsAt(8))
	})
}

func TestTheDefaultHistorySparesTheRunsOfTheLatestRelease(t *testing.T) {
	withSchedule(t, cron.Spec{Cron: "@every 1m"}, func(t *testing.T, p *schedulePlane) {
		p.startController(p.Client)
		for _, minute := range p.runsAt(9) {
			if minute <= 4 {
				controllertest.Mutate(p.ControlPlane, trips, "default", p.runName(minute), func(run *trip) { run.Annotations = nil })
			}
			p.report(minute, tripStatus{Phase: "Succeeded"})
		}
		require.Equal(t, []int64{1, 2, 3, 4, 7, 8, 9}, p.runsAt(9))
		p.edit(func(s *timetableSpec) { s.SuccessfulRunsHistoryLimit = new(int32(3)) })
		require.Equal(t, []int64{7, 8, 9}, p.runsAt(9))
	})
}

func TestScheduleEditsStartNoRun(t *testing.T) {
	withSchedule(t, cron.Spec{Cron: "0 12 * * *"}, func(t *testing.T, p *schedulePlane) {
		p.runsAt(10)
		p.edit(func(s *timetableSpec) { s.Cron = "8 * * * *" })
		stop := p.startController(p.Client) // it has never seen the old spec
		require.Empty(t, p.runsAt(40))
		p.edit(func(s *timetableSpec) { s.Zone = "Asia/Kolkata" })
		require.Empty(t, p.runsAt(41))
		p.edit(func(s *timetableSpec) { s.Suspend = true })
		require.Empty(t, p.runsAt(100))
		p.edit(func(s *timetableSpec) { s.Suspend = false })
		require.Empty(t, p.runsAt(101))

		stop()
		p.edit(func(s *timetableSpec) { s.Cron, s.Zone = "45 * * * *", "" })
		require.Empty(t, p.runsAt(110))
		p.edit(func(s *timetableSpec) { s.Label = "new" })
		p.startController(p.Client)
		require.Equal(t, []int64{105}, p.runsAt(111), "a time after the edit is not lost")
	})
}

func TestScheduleRunsEachTimeOnce(t *testing.T) {
	withSchedule(t, cron.Spec{Cron: "*/10 * * * *"}, func(t *testing.T, p *schedulePlane) {
		for i, fault := range []controllertest.Fault{
			{Verb: client.Create, Kind: trips.Kind(), LoseReply: true},
			{Verb: client.Create, Kind: trips.Kind(), Err: errors.New("no quorum")},
			{Verb: client.Update, Kind: timetables.Kind(), Subresource: "status", Err: errors.New("no quorum")},
		} {
			due := time.Duration(10 * (i + 1))
			var faults controllertest.Faults
			injected := faults.Inject(fault)
			crash := p.startController(faults.Wrap(p.Client))
			runs := p.runsAt(due + 1)
			crash()
			require.Positive(t, injected.Hits())
			require.NoError(t, client.IgnoreNotFound(client.For(p.Client, trips).Delete(t.Context(), "default", p.runName(int64(due)))))
			stop := p.startController(p.Client)
			require.Equal(t, []int64{int64(due)}, append(runs, p.runsAt(due+2)...))
			stop()
			require.NoError(t, client.IgnoreNotFound(client.For(p.Client, trips).Delete(t.Context(), "default", p.runName(int64(due)))))
		}
		require.Contains(t, p.events(), "FailedCreate")

		// A former leader's write arrives after its successor's run has come and gone.
		var slow controllertest.Faults
		delayed := slow.Inject(controllertest.Fault{Verb: client.Create, Kind: trips.Kind(), Delay: 2 * time.Minute})
		p.startController(slow.Wrap(p.Client))
		require.Empty(t, p.runsAt(40))
		p.startController(p.Client)
		require.Equal(t, []int64{40}, p.runsAt(41))
		controllertest.Delete(p.ControlPlane, trips, "default", p.runName(40))
		require.Empty(t, p.runsAt(49))
		require.Equal(t, 1, delayed.Hits())
	})
}

// lateTrips is a client that watches only trips through another.
type lateTrips struct {
	client.Client
	client.Transactor
	late client.Client
}

func (c lateTrips) Watch(ctx context.Context, req *client.Request) (client.Watcher, error) {
	if !req.Kind.Is(trips.Kind()) {
		return c.Client.Watch(ctx, req)
	}
	w, err := c.late.Watch(ctx, req)
	if err != nil {
		return nil, err
	}
	return struct { // without client.Poller, which has no lag
		client.Watcher
		client.Progresser
	}{w, w.(client.Progresser)}, nil
}

func TestScheduleForbidsOverlapWithAStaleCache(t *testing.T) {
	withSchedule(t, cron.Spec{Cron: "@every 2s", ConcurrencyPolicy: "Forbid"}, func(t *testing.T, p *schedulePlane) {
		var faults controllertest.Faults
		faults.SetLag(20 * time.Second) // this watch gets two fifths of it
		p.startController(lateTrips{p.Client, p.Client.(client.Transactor), faults.Wrap(p.Client)})
		require.Len(t, p.runsAt(2), 1)
	})
}

func TestScheduleRecordsARunThatExists(t *testing.T) {
	withSchedule(t, cron.Spec{Cron: "*/10 * * * *", ConcurrencyPolicy: "Forbid"}, func(t *testing.T, p *schedulePlane) {
		run := trips.New()
		run.Namespace, run.Name = "default", p.runName(10)
		controller.SetOwner(controllertest.Get(p.ControlPlane, timetables, "default", "bus"), run, timetables.Kind())
		controllertest.Create(p.ControlPlane, trips, run)
		p.startController(p.Client)
		require.Equal(t, []int64{10}, p.runsAt(11))
		controllertest.Delete(p.ControlPlane, trips, "default", run.Name)
		require.Equal(t, []int64{20}, p.runsAt(21))
		require.Empty(t, p.events())
	})
}

func TestScheduleValidation(t *testing.T) {
	withSchedule(t, cron.Spec{Cron: "0 3 * * 7"}, func(t *testing.T, p *schedulePlane) {
		for want, change := range map[string]func(*timetableSpec){
			"want five fields":             func(s *timetableSpec) { s.Cron = "0 3 * * 8" },
			"the interval is -5m":          func(s *timetableSpec) { s.Cron = "@every -5m" },
			"the interval is 0s":           func(s *timetableSpec) { s.Cron = "@every 0s" },
			"the interval is 1.5s":         func(s *timetableSpec) { s.Cron = "@every 1.5s" },
			`"localtime" is unknown`:       func(s *timetableSpec) { s.Zone = "localtime" },
			"spec.concurrencyPolicy":       func(s *timetableSpec) { s.ConcurrencyPolicy = "forbid" },
			"spec.startingDeadlineSeconds": func(s *timetableSpec) { s.StartingDeadlineSeconds = new(int32(0)) },
			"spec.failedRunsHistoryLimit":  func(s *timetableSpec) { s.FailedRunsHistoryLimit = new(int32(-1)) },
			"its Trip would be invalid":    func(s *timetableSpec) { s.Label = "a b" },
		} {
			s := controllertest.Get(p.ControlPlane, timetables, "default", "bus")
			s = timetables.Copy(s)
			change(&s.Spec)
			_, err := client.For(p.Client, timetables).Update(t.Context(), s)
			require.ErrorContains(t, err, want)
		}

		stored := &timetable{Spec: timetableSpec{Spec: cron.Spec{Cron: "@every 1.5s", Zone: "localtime"}}}
		require.Empty(t, timetables.Kind().Validate(stored, stored))

		for _, own := range []kind.Strategy{
			{Prepare: func(_, _ kind.Instance) {}},
			{Validate: func(_, _ kind.Instance) field.ErrorList { return nil }},
		} {
			replaced := scheduledTrips
			replaced.Kind = timetables.With(own)
			require.ErrorContains(t, replaced.Register(p.Manager), "lacks the Prepare or the Validate of cron.Define")
		}
		require.ErrorContains(t, cron.Schedules[timetableSpec, *trip]{}.Register(p.Manager), "needs Kind, Runs and NewRun")
	})
}
