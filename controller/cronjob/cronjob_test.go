package cronjob_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/cronjob"
)

type plane struct {
	*controllertest.ControlPlane
	t *testing.T
}

func run(t *testing.T, test func(p *plane), opts ...controllertest.Option) {
	synctest.Test(t, func(t *testing.T) {
		test(&plane{controllertest.New(t, append(opts, controllertest.Timeout(72*time.Hour))...), t})
	})
}

// start runs the controller, and completes each Job after the given time.
func (p *plane) start(takes time.Duration) {
	p.t.Helper()
	require.NoError(p.t, cronjob.New(p.Manager, cronjob.Config{}))
	jobs := controller.InformerFor(p.Manager, kind.Job)
	_, err := controller.New(p.Manager, "work", controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
		j, ok := jobs.Get(key.Namespace, key.Name)
		if !ok || j.Status.CompletionTime != nil {
			return controller.Result{}, nil
		}
		if left := time.Until(j.CreationTimestamp.Add(takes)); left > 0 {
			return controller.Result{RequeueAfter: left}, nil
		}
		_, err := client.For(p.Client, kind.Job).MutateStatus(ctx, key.Namespace, key.Name, func(j *batchv1.Job) error {
			now := metav1.Now()
			j.Status.StartTime, j.Status.CompletionTime = &j.CreationTimestamp, &now
			for _, c := range []batchv1.JobConditionType{batchv1.JobSuccessCriteriaMet, batchv1.JobComplete} {
				j.Status.Conditions = append(j.Status.Conditions, batchv1.JobCondition{Type: c, Status: corev1.ConditionTrue, LastTransitionTime: now})
			}
			return nil
		})
		return controller.Result{}, client.IgnoreNotFound(err)
	}), controller.Config{}, controller.For(kind.Job))
	require.NoError(p.t, err)
	p.Start()
}

// apply creates the CronJob "tick" with lines of its spec.
func (p *plane) apply(spec string) {
	p.t.Helper()
	p.Apply(fmt.Sprintf(`
apiVersion: batch/v1
kind: CronJob
metadata: {name: tick}
spec:
  timeZone: Etc/UTC
%s
  jobTemplate:
    metadata: {labels: {of: tick}}
    spec:
      template:
        spec: {restartPolicy: Never, containers: [{name: work, image: work}]}
`, spec))
}

func (p *plane) cron() *batchv1.CronJob {
	p.t.Helper()
	return controllertest.Get(p.ControlPlane, kind.CronJob, "default", "tick")
}

func (p *plane) sleep(d time.Duration) {
	p.t.Helper()
	<-time.After(d) // of virtual time
	p.Idle()
}

// told counts events by reason.
func (p *plane) told() map[string]int {
	p.t.Helper()
	out := map[string]int{}
	for _, e := range controllertest.List(p.ControlPlane, kind.Event, "default") {
		out[e.Reason] += int(e.Count)
	}
	return out
}

func TestADay(t *testing.T) {
	run(t, func(p *plane) {
		made := 0
		controller.InformerFor(p.Manager, kind.Job).OnChange(func(old, _ *batchv1.Job) {
			if old == nil {
				made++
			}
		})
		p.start(5 * time.Minute)
		p.apply("  schedule: '0 * * * *'\n  successfulJobsHistoryLimit: 2")
		p.sleep(24*time.Hour + time.Minute)
		c := p.cron()
		require.Len(p.t, c.Status.Active, 1)
		require.Equal(p.t, time.Now().Truncate(time.Hour).Unix(), c.Status.LastScheduleTime.Unix())
		require.Equal(p.t, time.Now().Truncate(time.Hour).Add(-55*time.Minute).Unix(), c.Status.LastSuccessfulTime.Unix())
		require.Equal(p.t, 24, made)
		require.Equal(p.t, map[string]int{"SuccessfulCreate": 1, "SawCompletedJob": 1, "SuccessfulDelete": 1}, p.told(), "events are kept for an hour")
		jobs := controllertest.List(p.ControlPlane, kind.Job, "default")
		require.Len(p.t, jobs, 3)
		require.Equal(p.t, "tick", jobs[0].Labels["of"])
		require.Equal(p.t, c.UID, jobs[0].OwnerReferences[0].UID)
	})
}

func TestForbidAndReplace(t *testing.T) {
	for policy, want := range map[string]map[string]int{
		"Forbid":  {"SuccessfulCreate": 2, "SawCompletedJob": 1, "JobAlreadyActive": 3}, // the run that was held back begins as soon as it may
		"Replace": {"SuccessfulCreate": 4, "SuccessfulDelete": 3},
	} {
		t.Run(policy, func(t *testing.T) {
			run(t, func(p *plane) {
				p.start(25 * time.Minute)
				p.apply("  schedule: '*/10 * * * *'\n  concurrencyPolicy: " + policy)
				p.sleep(41 * time.Minute)
				require.Equal(p.t, want, p.told())
				require.Len(p.t, p.cron().Status.Active, 1)
			})
		})
	}
}

// An unchanged state is reported once, however often it is reconciled.
func TestHeldBackIsToldOnce(t *testing.T) {
	run(t, func(p *plane) {
		p.start(10 * time.Hour)
		p.apply("  schedule: '0 * * * *'\n  concurrencyPolicy: Forbid")
		p.sleep(2*time.Hour + 45*time.Minute)
		require.Equal(p.t, map[string]int{"JobAlreadyActive": 1}, p.told())
	})
}

func TestNewScheduleCountsFromNow(t *testing.T) {
	run(t, func(p *plane) {
		p.start(time.Minute)
		p.apply("  schedule: '0 * * * *'")
		p.sleep(time.Hour + 32*time.Minute)
		last := p.cron().Status.LastScheduleTime
		controllertest.Mutate(p.ControlPlane, kind.CronJob, "default", "tick", func(c *batchv1.CronJob) { c.Spec.Schedule = "*/5 * * * *" })
		p.sleep(time.Minute)
		require.Equal(p.t, last, p.cron().Status.LastScheduleTime)
		p.sleep(3 * time.Minute)
		require.Equal(p.t, 35*time.Minute, p.cron().Status.LastScheduleTime.Sub(last.Time))
	})
}

// The status decides, whatever happens to it and to the Job.
func TestActiveJobs(t *testing.T) {
	run(t, func(p *plane) {
		p.start(30 * time.Minute)
		p.apply("  schedule: '0 * * * *'")
		p.sleep(time.Hour + time.Minute)
		controllertest.MutateStatus(p.ControlPlane, kind.CronJob, "default", "tick", func(c *batchv1.CronJob) { c.Status.LastScheduleTime = nil })
		p.Idle()
		active := p.cron().Status.Active
		require.Len(p.t, active, 1, "the run is found, and not begun or noted again")
		require.NotNil(p.t, p.cron().Status.LastScheduleTime)
		controllertest.Mutate(p.ControlPlane, kind.Job, "default", active[0].Name, func(j *batchv1.Job) { j.OwnerReferences = nil })
		p.sleep(15 * time.Minute)
		require.Equal(p.t, active, p.cron().Status.Active, "it runs, whoever has it now")
		p.sleep(30 * time.Minute)
		require.Empty(p.t, p.cron().Status.Active)
	})
}

// A run starts once, even if the status could not be written or the response was lost.
func TestFaultsStartNothingTwice(t *testing.T) {
	for name, fault := range map[string]controllertest.Fault{
		"conflicts on status":     {Verb: client.Update, Kind: kind.CronJob.Kind(), Conflict: true, Count: 9},
		"lost replies of status":  {Verb: client.Update, Kind: kind.CronJob.Kind(), LoseReply: true, Count: 9},
		"lost replies of creates": {Verb: client.Create, Kind: kind.Job.Kind(), LoseReply: true, Count: 9},
		"refused creates":         {Verb: client.Create, Kind: kind.Job.Kind(), Err: errors.New("injected"), Count: 9},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p *plane) {
				injection := p.Faults.Inject(fault)
				p.start(time.Minute)
				p.apply("  schedule: '0 * * * *'\n  successfulJobsHistoryLimit: 100")
				p.sleep(10*time.Hour + 10*time.Minute)
				require.Len(p.t, controllertest.List(p.ControlPlane, kind.Job, "default"), 10)
				require.Empty(p.t, p.cron().Status.Active)
				require.Equal(p.t, 9, injection.Hits())
			}, controllertest.Remote(100*time.Millisecond))
		})
	}
}

func TestMissedRunsAreMadeUpForOnce(t *testing.T) {
	run(t, func(p *plane) {
		p.apply("  schedule: '*/5 * * * *'")
		<-time.After(10 * time.Hour) // of virtual time, in which no controller runs
		p.start(time.Minute)
		p.sleep(2 * time.Minute)
		require.Equal(p.t, map[string]int{"SuccessfulCreate": 1, "SawCompletedJob": 1, "TooManyMissedTimes": 1}, p.told())
	})
}

// TestSuspended pauses the controller's process overnight. The last missed run is started, unless its deadline has passed too.
func TestSuspended(t *testing.T) {
	for spec, runs := range map[string]int{"": 2, "\n  startingDeadlineSeconds: 600": 1} {
		run(t, func(p *plane) {
			p.start(time.Minute)
			p.apply("  schedule: '0 * * * *'" + spec)
			p.sleep(90 * time.Minute)
			p.Faults.Suspend(8 * time.Hour)
			p.sleep(2 * time.Minute)
			require.Len(p.t, controllertest.List(p.ControlPlane, kind.Job, "default"), runs)
			p.sleep(time.Hour)
			require.Len(p.t, controllertest.List(p.ControlPlane, kind.Job, "default"), runs+1, "it goes on as before")
		})
	}
}

// A Job from kubectl create job --from belongs to the CronJob, but is not a run of its schedule.
func TestJobByHand(t *testing.T) {
	run(t, func(p *plane) {
		p.start(time.Minute)
		p.apply("  schedule: '0 * * * *'\n  successfulJobsHistoryLimit: 0")
		c := p.cron()
		yes := true
		controllertest.Create(p.ControlPlane, kind.Job, &batchv1.Job{
			ObjectMeta: metav1.ObjectMeta{Name: "by-hand", OwnerReferences: []metav1.OwnerReference{{APIVersion: "batch/v1", Kind: "CronJob", Name: c.Name, UID: c.UID, Controller: &yes}}},
			Spec:       c.Spec.JobTemplate.Spec,
		})
		p.sleep(2 * time.Minute)
		require.Nil(p.t, p.cron().Status.LastScheduleTime)
		require.NotNil(p.t, p.cron().Status.LastSuccessfulTime)
		require.False(p.t, controllertest.Exists(p.ControlPlane, kind.Job, "default", "by-hand"), "the limit of the history is for all")
	})
}
