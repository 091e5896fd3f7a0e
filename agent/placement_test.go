package agent_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/scheduler"
)

// withRegion gives an agent the label region, and taints.
func withRegion(region string, taints ...string) func(*agent.Config) {
	return func(cfg *agent.Config) {
		m := cfg.Object.(*machine)
		m.Status.Tools, m.Status.Disks = map[string]string{"region": region}, taints
	}
}

func withStage(p scheduler.Plugin) func(*controlplane.Config) {
	return func(cfg *controlplane.Config) { cfg.Agents[0].Stages = []scheduler.Plugin{p} }
}

func serviceIn(region string) jobSpec {
	return jobSpec{Needs: agent.Needs{
		Policy: agent.Policy{Restart: agent.Always}, Selector: map[string]string{"region": region}, Tolerates: []string{"spot"},
	}}
}

func (f *farm) requireRejectedEdit(err error, why string) {
	f.t.Helper()
	require.True(f.t, apierrors.IsInvalid(err), "got %v", err)
	require.ErrorContains(f.t, err, why)
	require.ErrorContains(f.t, err, "first suspend it")
}

func TestEditCannotExcludeTheAgent(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("us", withRegion("us", "spot"))
		f.host("eu", withRegion("eu"))
		f.submit("j", serviceIn("us"))
		f.expect("+j@us")

		toEurope := func(s *jobSpec) {
			s.Needs.Selector, s.Needs.Secrets = map[string]string{"region": "eu"}, []string{"eu"}
		}
		f.requireRejectedEdit(f.edit(toEurope), "it lacks the label region=eu")
		f.requireRejectedEdit(f.edit(func(s *jobSpec) { s.Needs.Tolerates = nil }), "it has the taint spot")
		f.requireRejectedEdit(f.edit(func(s *jobSpec) { toEurope(s); s.Needs.Suspended = true }), "could read the Secret eu")
		reassign := func(s *jobSpec) { s.Needs.Agent, s.Needs.Secrets = "eu", []string{"eu"} }
		f.requireRejectedEdit(f.edit(reassign), "could read the Secret eu")
		f.expect()

		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		require.NoError(t, f.edit(func(s *jobSpec) { toEurope(s); s.Needs.Suspended = false }))
		f.expect("-j@us", "+j@eu")

		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Agent, s.Needs.Selector["region"] = "us", "us" }), "it leaves anyway")
		f.expect("-j@eu", "+j@us")
	})
}

func TestEditIgnoresWhatHasChangedOnTheAgent(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("us", withRegion("us"))
		f.submit("j", serviceIn("us"))
		f.changeMachine("us", func(m *machine) { m.Status.Tools, m.Status.Disks = map[string]string{"rack": "1"}, []string{"repair"} })
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Selector["rack"], s.Needs.Secrets = "1", []string{"key"} }))
		f.expect("+j@us", "-j@us", "+j@us")
		f.requireRejectedEdit(f.edit(func(s *jobSpec) { s.Needs.Selector["region"] = "eu" }), "it lacks the label region=eu")
	})
}

func (f *farm) changeMachine(name string, change func(*machine)) {
	f.t.Helper()
	_, err := client.For(f.cp.Client(), machines).MutateStatus(f.t.Context(), "", name, func(m *machine) error { change(m); return nil })
	require.NoError(f.t, err)
	pass(time.Second)
}

// regionFilter keeps a unit with the label region on the agents of that region.
type regionFilter struct{}

func (regionFilter) Name() string { return "Region" }

func (regionFilter) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if want := c.Unit.Pod.Labels["region"]; want != "" && want != t.Node.Labels["region"] {
		return scheduler.RejectForGood("node(s) were not in region %s", want)
	}
	return nil
}

// informedRegionFilter can be called only where the scheduler runs.
type informedRegionFilter struct{ regionFilter }

func (informedRegionFilter) Inform(*controller.Manager, func()) {}

func (f *farm) labelJob(key, value string) error {
	_, err := f.jobs().Mutate(f.t.Context(), "default", "j", func(j *job) error { j.Labels = map[string]string{key: value}; return nil })
	pass(time.Second)
	return err
}

func TestEditIsCheckedByPlugins(t *testing.T) {
	for name, plugin := range map[string]scheduler.Plugin{"plain": regionFilter{}, "informed": informedRegionFilter{}} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.host("us", withRegion("us"))
				f.submit("j", withPolicy(agent.Policy{}))
				require.NoError(t, f.labelJob("region", "us"))
				f.requireRejectedEdit(f.labelJob("region", "eu"), "plugin Region: machine(s) were not in region eu")
				f.expect("+j@us")
			}, withStage(plugin))
		})
	}
}

func TestEditOfPlacementKeepsLastingData(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("us", withRegion("us"))
		f.dataHost("eu", withRegion("eu"))
		spec := keeping(agent.Move, time.Minute)
		spec.Needs.Selector = map[string]string{"region": "us"}
		f.submit("j", spec)
		f.expect("j@us new")
		f.requireRejectedEdit(f.edit(func(s *jobSpec) { s.Needs.Selector["region"] = "eu" }), "removes its lasting data on us")

		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Selector["region"], s.Needs.Suspended = "eu", false }))
		pass(5 * time.Minute)
		f.requireState("j", agent.Waiting, "")
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Selector["region"] = "us" }))
		f.expect("j@us 1")
	})
}
