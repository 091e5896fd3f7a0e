package sets_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

func (f *farm) submit(spec setSpec) *set {
	s, err := client.For(f.Client(), sets).Create(f.t.Context(), newSet(spec))
	require.NoError(f.t, err)
	return s
}

func expiring(after time.Duration, archive func(context.Context, *server, io.Reader) error) func(*controlplane.Config) {
	return func(cfg *controlplane.Config) {
		cfg.Agents[0].Runs[0] = agent.Units[*server]{Kind: servers, Needs: needsOf, Sets: sets.Kind(), ExpireAfter: after, Archive: archive}
	}
}

func message(s *set, condition string) string {
	return meta.FindStatusCondition(s.Status.Conditions, condition).Message
}

func TestUnitsThatSucceedAtOnceBackOff(t *testing.T) {
	testenv.Long(t)
	for _, expire := range []time.Duration{0, time.Second, time.Hour} {
		t.Run(fmt.Sprint(expire), func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				var runs atomic.Int32
				f.addHostThatRuns("a", 1, func(context.Context, *agent.Task[*server]) error {
					runs.Add(1)
					return nil
				})
				f.submit(setSpec{})
				f.Advance(70 * time.Second)
				f.RestartControlPlane()
				f.Advance(130 * time.Second)
				require.EqualValues(t, 7, runs.Load(), "after 0, 2, 6, 14, 30, 62 and 126 s")
				require.Regexp(t, `0 of 1 units .*, 1 failed; web-\w+ exited on a in its first minute`, message(f.set(), "Ready"))
			}, expiring(expire, nil))
		})
	}
}

func TestEndedUnitsAreBoundedAndArchived(t *testing.T) {
	testenv.Long(t)
	var archived sync.Map
	var up atomic.Bool
	archive := func(_ context.Context, s *server, _ io.Reader) error {
		if !up.Load() {
			return errors.New("the archive is down")
		}
		archived.Store(s.Name, nil)
		return nil
	}
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 10, func(ctx context.Context, task *agent.Task[*server]) error {
			began := task.UpdateStatus(ctx, func(s *server) { s.Status.Busy = true })
			return errors.Join(began, task.UpdateStatus(ctx, func(s *server) { s.Status.Busy = false }))
		})
		f.submit(setSpec{Replicas: new(int32(10))})
		f.Advance(11500 * time.Millisecond)
		f.change(func(s *setSpec) { s.Replicas = new(int32(0)) })
		f.Advance(5 * time.Second)
		all := f.servers()
		require.Greater(t, len(all), 105, "units that have been busy do not back off, and none goes without being archived")

		f.RestartControlPlane()
		up.Store(true)
		f.Advance(time.Minute)
		left := f.tally((*server).GetName)
		require.InDelta(t, 100, len(left), 3)
		for _, s := range all {
			_, saved := archived.Load(s.Name)
			require.Equal(t, left[s.Name] == 0, saved, s.Name)
		}
	}, expiring(24*time.Hour, archive))
}

type exitError struct{ error }

func (exitError) ExitCode() int { return 2 }

func TestCrashesLeaveATrace(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 1, func(ctx context.Context, task *agent.Task[*server]) error {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			_ = runServer(ctx, task) // the version 1 does not fail
			fmt.Fprint(task.Log, "panic: the reason")
			return exitError{errors.New("crashed")}
		})
		f.create(setSpec{})
		first := f.servers()[0]
		s := agenttest.WaitFor(f.Fleet, sets, "default", "web", func(s *set) bool { return s.Status.Replicas == 0 })
		why := first.Name + " failed on a with exit code 2: crashed"
		require.Equal(t, "revision 1, which was complete: 0 of 1 units are updated and available, 1 failed; "+why, message(s, "Updated"))
		require.Equal(t, "InProgress", kstatus(s))

		f.Advance(20 * time.Second)
		body, err := client.For(f.Client(), servers).Stream(t.Context(), "default", first.Name, "log", nil)
		require.NoError(t, err)
		log, err := io.ReadAll(body)
		require.NoError(t, errors.Join(err, body.Close()))
		require.Equal(t, "panic: the reason", string(log))
		events, err := client.For(f.Client(), kind.Event).List(t.Context())
		require.NoError(t, err)
		explains := func(e *corev1.Event) bool { return e.InvolvedObject.Name == "web" && e.Message == why }
		require.True(t, slices.ContainsFunc(events.Items, explains))

		agenttest.WaitGone(f.Fleet, servers, "default", first.Name)
		require.Len(t, f.servers(), 4)
	})
}

func TestCountQuotaIsNoticedAfterAnotherRejection(t *testing.T) {
	var rejection atomic.Pointer[string]
	reject := admission.Plugin{Name: "reject", Validate: func(_ context.Context, r *admission.Request) error {
		createsServer := r.Verb == client.Create && r.Kind.Is(servers.Kind()) && r.Subresource == ""
		if why := rejection.Load(); why != nil && createsServer {
			return admission.Forbidden(r, *why)
		}
		return nil
	}}
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 1, func(context.Context, *agent.Task[*server]) error {
			rejection.Store(new("requested: count/ is only a text"))
			return errors.New("crashed")
		})
		f.submit(setSpec{})
		f.Advance(10 * time.Second)
		require.Len(t, f.servers(), 1)
		quota := kind.ResourceQuota.New()
		quota.Namespace, quota.Name = "default", "q"
		quota.Spec.Hard = corev1.ResourceList{"count/servers.example.com": resource.MustParse("1")}
		_, err := client.For(f.Client(), kind.ResourceQuota).Create(t.Context(), quota)
		require.NoError(t, err)
		f.Advance(time.Minute)
		require.Empty(t, f.servers(), "the failed unit makes room")
	}, func(cfg *controlplane.Config) {
		cfg.Admission, cfg.APIs = []admission.Plugin{reject}, []string{"resourcequotas"}
	})
}

func TestBackOffGrowsAtACountQuota(t *testing.T) {
	for name, spec := range map[string]setSpec{"replicas": {}, "perAgent": {PerAgent: true}} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				var starts atomic.Int32
				f.addHostThatRuns("a", 1, func(context.Context, *agent.Task[*server]) error {
					starts.Add(1)
					return errors.New("crashed")
				})
				f.limit("count/servers.example.com", "1")
				f.submit(spec)
				f.Advance(25 * time.Second)
				require.EqualValues(t, 4, starts.Load(), "after about 0, 2, 6 and 14 seconds")
			}, withQuotas)
		})
	}
}
