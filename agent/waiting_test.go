package agent_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

func TestAWaitingUnitShowsItsObstacle(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("running", withPolicy(agent.Policy{}))
		pair := agent.Needs{Resources: oneGPU, Gang: "pair", GangSize: 2}
		cases := map[string]struct {
			needs agent.Needs
			want  string
		}{
			"j":      {agent.Needs{Resources: agent.Resources{"gpu": 2}}, "no machines are available, even when idle: Insufficient gpu"},
			"label":  {agent.Needs{Selector: map[string]string{"arch": "s390"}}, "didn't match job's machine affinity"},
			"quota":  {agent.Needs{Resources: agent.Resources{"gpu": 9}}, "would exceed its quota of 8 gpu"},
			"half":   {agent.Needs{Gang: "half", GangSize: 2}, "needs 2 at once, and has fewer"},
			"first":  {pair, "too few machines"},
			"second": {pair, "too few machines"},
		}
		for name, c := range cases {
			f.submit(name, jobSpec{Needs: c.needs})
		}
		pass(5 * time.Second)
		for name, c := range cases {
			require.Equal(t, "Unschedulable", f.job(name).Status.Reason, name)
			require.Contains(t, f.job(name).Status.Message, c.want)
		}

		version := f.job("j").ResourceVersion
		f.stop()
		f.start()
		pass(2 * time.Minute)
		require.Equal(t, version, f.job("j").ResourceVersion, "it is written once")

		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Resources = oneGPU }))
		pass(5 * time.Second)
		f.requireState("j", agent.Waiting, "")
		require.Empty(t, f.job("j").Status.Reason+f.job("j").Status.Message, "now it only waits for its turn")
	}, func(cfg *controlplane.Config) {
		cfg.Agents[0].Stages = []scheduler.Plugin{plugins.Quota{"default": {"gpu": resource.MustParse("8")}}}
	})
}

func TestABusyQueueCostsNoStatusWrites(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		f.submit("first", jobSpec{Seconds: 200, Needs: agent.Needs{Resources: oneGPU}})
		f.submit("second", withPolicy(agent.Policy{}))
		f.submit("j", withPolicy(agent.Policy{}))
		version := f.job("j").ResourceVersion
		pass(201 * time.Second)
		require.NoError(t, a.stop())
		pass(45 * time.Second)
		require.Equal(t, version, f.job("j").ResourceVersion, "not even in a short gap between agents")

		pass(2 * time.Minute)
		require.Equal(t, "Unschedulable", f.job("j").Status.Reason)
	})
}

func TestObstaclesAreWrittenAtALimitedRate(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		for i := range 110 {
			_, err := f.jobs().Create(t.Context(), newJob(fmt.Sprint("j", i), jobSpec{}))
			require.NoError(t, err)
		}
		for _, want := range []int{100, 110} {
			pass(50 * time.Second)
			page, err := f.jobs().List(t.Context())
			require.NoError(t, err)
			reasons := map[string]int{}
			for _, j := range page.Items {
				reasons[j.Status.Reason]++
			}
			require.Equal(t, want, reasons["Unschedulable"])
		}
	})
}

func TestAGangThatIsBeingCreatedCausesNoWarning(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		for _, name := range []string{"one", "two", "three"} {
			f.submit(name, jobSpec{Needs: agent.Needs{Gang: "g", GangSize: 3}})
		}
		f.requireState("one", agent.Running, "a")
		page, err := client.For(f.cp.Client(), kind.Event).List(t.Context())
		require.NoError(t, err)
		require.NotEmpty(t, page.Items)
		for _, e := range page.Items {
			require.Equal(t, corev1.EventTypeNormal, e.Type, e.Message)
		}
	})
}

func TestRequestsSayWhyAUnitHasNoAgent(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		requireError := func(want string) {
			for _, subresource := range []string{"log", "exec"} {
				_, err := f.jobs().Stream(t.Context(), "default", "j", subresource, nil)
				require.ErrorContains(t, err, want)
			}
		}
		f.host("a")
		f.submit("j", jobSpec{})
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Agent = "b" }))
		pass(time.Minute)
		require.Equal(t, "Reassigned", f.job("j").Status.Reason, "the reason of the stop stays")
		requireError("waits to be placed again: the unit needs another agent; it cannot be placed: no machines")
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		requireError("Job j is suspended")
	})
}

func TestRejectedNeedsNameTheirCause(t *testing.T) {
	needs := func(j *job) agent.Needs {
		n := j.Spec.Needs
		n.Policy.OnLost, n.Policy.Restart = agent.LossPolicy(j.Labels["lost"]), agent.RestartPolicy(j.Annotations["restart"])
		return n
	}
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", jobSpec{})
		for want, change := range map[string]func(*job){
			"metadata.labels[lost]":         func(j *job) { j.Labels, j.Spec.Seconds = map[string]string{"a": "b", "lost": "Stay"}, 9 },
			"metadata.annotations[restart]": func(j *job) { j.Annotations = map[string]string{"restart": "often"} },
			"spec":                          func(j *job) { j.Labels, j.Spec.Needs.Resources = map[string]string{"a": "b"}, oneGPU },
		} {
			j := jobs.Copy(f.job("j"))
			change(j)
			_, err := f.jobs().Update(t.Context(), j)
			require.ErrorContains(t, err, "is invalid: "+want+": ")
		}
	}, func(cfg *controlplane.Config) { cfg.Agents[0].Runs[0] = agent.Units[*job]{Kind: jobs, Needs: needs} })
}
