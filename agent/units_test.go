package agent_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/store"
)

func TestKindsShareAnAgentInOrderOfPriority(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.submit("low", jobSpec{Seconds: 5, Fails: true, Needs: agent.Needs{Resources: oneGPU}})
		f.submit("high", jobSpec{Seconds: 5, Needs: agent.Needs{Resources: oneGPU, Priority: 2}})
		middle := newJob("middle", jobSpec{Seconds: 5, Needs: agent.Needs{Resources: oneGPU, Priority: 1}})
		_, err := client.For(f.cp.Client(), daemons).Create(t.Context(), middle)
		require.NoError(t, err)
		f.requireState("low", agent.Waiting, "")
		pass(time.Second)
		explanation, err := f.cp.Explain(t.Context(), f.job("low"))
		require.NoError(t, err)
		require.Equal(t, 3, explanation.Position)

		f.host("a")
		require.True(t, f.job("high").Status.Available())
		pass(15 * time.Second)
		f.expect("+high@a", "-high@a", "+middle@a", "-middle@a", "+low@a", "-low@a")
		f.requireState("high", agent.Succeeded, "a")
		f.requireState("low", agent.Failed, "a")
		require.Equal(t, "broken", f.job("low").Status.Message)
	})
}

func TestConstraints(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("idle", func(cfg *agent.Config) { cfg.Runners = nil })
		f.host("arm", func(cfg *agent.Config) { cfg.Object.(*machine).Status.Tools = map[string]string{"arch": "arm"} })
		f.host("spot", func(cfg *agent.Config) { cfg.Object.(*machine).Status.Disks = []string{"spot"} })
		for name, needs := range map[string]agent.Needs{
			"no-runner": {Agent: "idle"}, "tainted": {Agent: "spot"}, "no-label": {Selector: map[string]string{"arch": "s390"}},
			"no-resource": {Resources: agent.Resources{"fpga": 1}}, "half": {Gang: "pair", GangSize: 2},
		} {
			f.submit(name, jobSpec{Needs: needs})
			f.requireState(name, agent.Waiting, "")
		}
		f.submit("selected", jobSpec{Needs: agent.Needs{Selector: map[string]string{"arch": "arm"}}})
		f.submit("tolerant", jobSpec{Needs: agent.Needs{Agent: "spot", Tolerates: []string{"spot"}}})
		f.expect("+selected@arm", "+tolerant@spot")
		f.submit("j", jobSpec{Needs: agent.Needs{Agent: "arm", Tolerates: []string{"spot"}, Policy: agent.Policy{Restart: agent.Always}}})
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Agent = "spot" }))
		f.expect("+j@arm", "-j@arm", "+j@spot")
		f.submit("other", jobSpec{Needs: agent.Needs{Gang: "pair", GangSize: 2}})
		f.requireState("half", agent.Running, "arm")
		require.Contains(t, strings.Join(f.events(), "\n"), "did not run jobs")
	})
}

func TestPreemptionWaitsForTheVictim(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", jobSpec{Lingers: 50, Needs: agent.Needs{Resources: oneGPU, Policy: agent.Policy{GraceSeconds: 60}}})
		first := f.job("j").Status.Fence
		f.submit("urgent", jobSpec{Seconds: 5, Needs: agent.Needs{Resources: oneGPU, Priority: 1, Preempts: true}})
		pass(45 * time.Second)
		f.requireState("j", agent.Stopping, "a")
		f.requireState("urgent", agent.Waiting, "")
		pass(15 * time.Second)
		f.expect("+j@a", "-j@a", "+urgent@a", "-urgent@a", "+j@a")
		require.Greater(t, f.job("j").Status.Fence, first)
	})
}

func TestRestartPolicies(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("r", jobSpec{Seconds: 1, Fails: true, Needs: agent.Needs{Policy: agent.Policy{Restart: agent.OnFailure, MaxStarts: 3}}})
		pass(time.Minute)
		f.expect("+r@a", "-r@a", "+r@a", "-r@a", "+r@a", "-r@a")
		f.requireState("r", agent.Failed, "a")

		f.submit("j", withPolicy(agent.Policy{Restart: agent.Always}))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Seconds = 100 }))
		f.expect("+j@a", "-j@a", "+j@a")
		f.stop()
		pass(2 * time.Minute)
		f.expect("-j@a", "+j@a") // without the control plane
		f.start()
		pass(10 * time.Second)
		f.expect()
		require.EqualValues(t, 3, f.job("j").Status.Starts)
		require.EqualValues(t, 2, f.job("j").Status.StartedGeneration)
	})
}

func TestSuspendCancelAndDelete(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", withPolicy(agent.Policy{Restart: agent.Always}))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		f.requireState("j", agent.Waiting, "")
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = false }))
		f.requireState("j", agent.Canceled, "a")
		f.expect("+j@a", "-j@a", "+j@a", "-j@a")

		f.submit("slow", jobSpec{Lingers: 5, Needs: agent.Needs{Resources: oneGPU}})
		f.submit("next", jobSpec{Lingers: 5, Needs: agent.Needs{Resources: oneGPU}})
		f.submit("last", withPolicy(agent.Policy{}))
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "slow"))
		pass(4 * time.Second)
		f.requireState("slow", agent.Stopping, "a")
		pass(2 * time.Second)
		_, err := f.jobs().Get(t.Context(), "default", "slow")
		require.True(t, apierrors.IsNotFound(err), err)
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "next", client.GracePeriod(0)))
		pass(6 * time.Second)
		f.expect("+slow@a", "-slow@a", "+next@a", "-next@a", "+last@a")
	})
}

func TestBindingIsGuarded(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a")
		greedy := newJob("greedy", jobSpec{Needs: agent.Needs{Resources: agent.Resources{"gpu": 400}}})
		greedy.Status.Agent = "a"
		_, err := f.jobs().Create(t.Context(), greedy)
		require.NoError(t, err)
		f.requireState("greedy", agent.Waiting, "")

		f.submit("j", withPolicy(agent.Policy{}))
		replacement := newJob("j", withPolicy(agent.Policy{}))
		replacement.ResourceVersion = f.job("j").ResourceVersion
		_, err = f.jobs().Update(t.Context(), replacement)
		require.NoError(t, err)
		require.ErrorContains(t, f.edit(func(s *jobSpec) { s.Needs.Resources = nil }), "cannot change while it is bound to a")
		write := func(c client.Client, change func(*jobStatus)) error {
			_, err := client.For(c, jobs).MutateStatus(t.Context(), "default", "j", func(j *job) error { change(&j.Status); return nil })
			return err
		}
		require.ErrorContains(t, write(f.cp.Client(), func(s *jobStatus) { s.Agent = "" }), "set status.phase to Stopping")
		require.NoError(t, write(f.cp.Client(), func(s *jobStatus) { s.Port = 1 }))
		f.expect("+j@a")

		earlier := f.job("j").Status
		require.NoError(t, write(f.cp.Client(), func(s *jobStatus) { s.Phase = agent.Stopping }))
		pass(time.Second)
		f.expect("-j@a", "+j@a")
		require.ErrorContains(t, write(a.Client(), func(s *jobStatus) { *s = earlier }), "but the unit's binding is")
		require.ErrorContains(t, write(a.Client(), func(s *jobStatus) { s.Policy.OnLost = agent.Stay }), "status.policy")

		for want, needs := range map[string]agent.Needs{
			`requests -1 of "gpu"`:         {Resources: agent.Resources{"gpu": -1}},
			"want Move, Stay or Exclusive": {Policy: agent.Policy{OnLost: "stay"}},
			"a name and a positive size":   {Gang: "g"},
		} {
			_, err := f.jobs().Create(t.Context(), newJob("bad", jobSpec{Needs: needs}))
			require.ErrorContains(t, err, want)
			require.True(t, apierrors.IsInvalid(err))
		}
	})
}

func TestTaskReportsReadinessAndServesExec(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", withRunner(agent.Runner[*job]{
			Run: func(ctx context.Context, t *task) error {
				<-time.After(5 * time.Second)
				if err := t.UpdateStatus(ctx, func(j *job) { j.Status.Ready, j.Status.Port = true, 80 }); err != nil {
					return err
				}
				<-time.After(5 * time.Second)
				panic(t.UpdateStatus(ctx, func(j *job) { j.Status.Phase = agent.Succeeded }))
			},
			Exec: func(_ context.Context, t *task, e *agent.Exec) error {
				_, err := fmt.Fprint(e.Stdout, e.Command, " in ", t.Unit.Name)
				return err
			},
		}))
		f.submit("j", withPolicy(agent.Policy{ReportsReady: true}))
		require.False(t, f.job("j").Status.Available())
		var out strings.Builder
		require.NoError(t, f.jobs().Exec(t.Context(), "default", "j", []string{"ls"}, client.Streams{Stdout: &out}))
		require.Equal(t, "[ls] in j", out.String())
		pass(5 * time.Second)
		require.True(t, f.job("j").Status.Available())
		pass(5 * time.Second)
		f.requireState("j", agent.Failed, "a")
		require.Regexp(t, "^panic: .* only Ready$", f.job("j").Status.Message)
		require.Equal(t, 80, f.job("j").Status.Port)
		require.ErrorContains(t, f.jobs().Exec(t.Context(), "default", "j", []string{"ls"}, client.Streams{}), "not running")
	})
}

func TestSecretGoesOnlyToTheAgentOfItsUnit(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		a, b := f.host("a"), f.host("b")
		secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "key"}}
		_, err := client.For(f.cp.Client(), kind.Secret).Create(t.Context(), secret)
		require.NoError(t, err)
		get := func(h *host, namespace, name string) error {
			_, err := client.For(h.Client(), kind.Secret).Get(t.Context(), namespace, name)
			return err
		}
		f.submit("j", jobSpec{Seconds: 5, Needs: agent.Needs{Agent: "a", Secrets: []string{"key"}}})
		require.NoError(t, get(a, "default", "key"))
		require.True(t, apierrors.IsForbidden(get(a, "default", "other")))
		require.True(t, apierrors.IsForbidden(get(a, "kube-system", "key")))
		require.True(t, apierrors.IsForbidden(get(b, "default", "key")))
		pass(5 * time.Second)
		require.True(t, apierrors.IsForbidden(get(a, "default", "key")))
	})
}

func TestFollowShowsAnAttemptThatFailsAtOnce(t *testing.T) {
	fail := func(_ context.Context, task *task) error {
		_, err := fmt.Fprintln(task.Log, "start", task.Unit.Status.Starts)
		return errors.Join(err, errors.New("broken"))
	}
	inFarm(t, func(t *testing.T, f *farm) {
		f.submit("j", jobSpec{Needs: agent.Needs{Retry: agent.Retry{Limit: 2}}})
		output := make(chan string)
		go func() {
			defer close(output)
			output <- f.output(url.Values{"follow": {"true"}})
		}()
		pass(time.Second)
		f.host("a", withRunner(agent.Runner[*job]{Run: fail}))
		require.Equal(t, "start 1\n", <-output)
	})
}

func TestLogOutlivesItsAgentUntilTheUnitExpires(t *testing.T) {
	archived := make(chan string, 10)
	archive := func(_ context.Context, j *job, log io.Reader) error {
		text, err := io.ReadAll(log)
		if archived <- j.Name + ": " + string(text); len(archived) == 1 {
			return errors.New("the archive is down")
		}
		return err
	}
	inFarm(t, func(t *testing.T, f *farm) {
		a := f.host("a", withRunner(agent.Runner[*job]{Run: f.runJob, SavedLogBytes: 4}))
		f.submit("first", jobSpec{Seconds: 100, Needs: agent.Needs{Resources: oneGPU}})
		f.submit("j", jobSpec{Seconds: 100, Needs: agent.Needs{Resources: oneGPU}})
		require.Equal(t, "begin\nend\n", f.output(url.Values{"follow": {"true"}}))
		f.requireState("j", agent.Succeeded, "a")
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "first"))
		pass(time.Second)
		kept, _ := filepath.Glob(filepath.Join(a.cfg.DataDir, "units", "*", "*", "*"))
		require.Len(t, kept, 3, "the log, its times and the outcome of j")
		_, err := f.jobs().Stream(t.Context(), "default", "j", "log", url.Values{"tail": {"1"}})
		require.ErrorContains(t, err, "want follow, tailBytes")

		require.NoError(t, a.stop())
		a = f.boot(a.cfg)
		require.Equal(t, "in\nend\n", f.output(url.Values{"tailBytes": {"7"}}))
		require.NoError(t, a.Leave(t.Context()))
		f.stop()
		f.start()
		const saved = "[6 bytes of output are no longer available]\nend\n"
		require.Equal(t, saved, f.output(nil))

		pass(6 * time.Minute)
		require.Len(t, archived, 2)
		require.Equal(t, "j: "+saved, <-archived)
		_, err = f.jobs().Get(t.Context(), "default", "j")
		require.True(t, apierrors.IsNotFound(err), err)
		s, err := f.cp.Store(t.Context())
		require.NoError(t, err)
		prefix := []byte("/keelson/agents/logs/")
		left, err := s.Range(t.Context(), store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix)})
		require.NoError(t, err)
		require.Empty(t, left.KVs)
	}, func(cfg *controlplane.Config) {
		cfg.Agents[0].Runs[0] = agent.Units[*job]{Kind: jobs, Needs: needsOf, ExpireAfter: 5 * time.Minute, Archive: archive}
	})
}

func TestLogIsBounded(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		text := strings.Repeat("0123456789", 1<<20)
		f.host("a", withRunner(agent.Runner[*job]{MaxLogBytes: 3 << 20, Run: func(_ context.Context, t *task) error {
			_, err := io.WriteString(t.Log, text)
			return err
		}}))
		f.submit("j", jobSpec{})
		notice, rest, _ := strings.Cut(f.output(nil), "\n")
		require.Equal(t, "[4194304 bytes of output are no longer available]", notice)
		require.Zero(t, strings.Compare(text[4<<20:], rest))
	})
}

func TestStoppingAgentWaitsForASlowReader(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		const size = 2_000_000
		a := f.host("a", withRunner(agent.Runner[*job]{Run: func(_ context.Context, t *task) error {
			_, err := t.Log.Write(make([]byte, size))
			return err
		}}))
		f.submit("j", jobSpec{})
		log, err := f.jobs().Stream(t.Context(), "default", "j", "log", nil)
		require.NoError(t, err)
		pass(time.Second)
		stopped := make(chan error, 1)
		go func() { stopped <- a.stop() }()
		pass(5 * time.Second)
		ready := agent.Ready(f.machine("a"))
		n, err := io.Copy(io.Discard, log)
		require.NoError(t, errors.Join(err, log.Close(), <-stopped))
		require.EqualValues(t, size, n)
		require.False(t, ready)
	})
}

func TestMetricsOfAgentsAndUnits(t *testing.T) {
	registry := prometheus.NewRegistry()
	inFarm(t, func(t *testing.T, f *farm) {
		f.submit("j", withPolicy(agent.Policy{}))
		f.submit("waits", withPolicy(agent.Policy{}))
		f.host("a")
		f.host("b", func(cfg *agent.Config) { cfg.Runners = nil })
		f.setCut(true, "b")
		pass(time.Minute)
		families, err := registry.Gather()
		require.NoError(t, err)
		got := map[string]float64{}
		for _, family := range families {
			for _, m := range family.GetMetric() {
				name := family.GetName()
				for _, label := range m.GetLabel() {
					name += " " + strings.TrimSuffix(label.GetValue(), ".example.com")
				}
				got[name] = m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
			}
		}
		require.Subset(t, got, map[string]float64{
			"keelson_agents machines ready": 1, "keelson_agents machines lost": 1,
			"keelson_units Running jobs": 1, "keelson_units Waiting jobs": 1, "keelson_unit_wait_seconds jobs": 1,
		})
		require.GreaterOrEqual(t, got["keelson_unit_longest_wait_seconds jobs"], 60.0)
	}, func(cfg *controlplane.Config) { cfg.Metrics = registry })
}

func TestDeclarationErrors(t *testing.T) {
	type shadowing struct {
		agent.UnitStatus `json:",inline"`
		State            string `json:"phase"`
	}
	shadows := kind.Must(kind.Define[state, shadowing]("example.com/v1", "Shadow"))
	for want, change := range map[string]func(*controlplane.Agents){
		"must be an agent.UnitStatus": func(a *controlplane.Agents) { a.Runs[0] = agent.Units[*vm]{Kind: vms} },
		`JSON name "phase"`:           func(a *controlplane.Agents) { a.Runs[0] = agent.Units[*kind.Object[state, shadowing]]{Kind: shadows} },
		"Runs[0]: Kind: required":     func(a *controlplane.Agents) { a.Runs[0] = agent.Units[*job]{} },
		"list each kind once":         func(a *controlplane.Agents) { a.Runs[1] = a.Runs[0] },
		"Units or Field is also set":  func(a *controlplane.Agents) { a.Field = "spec.machine" },
		"Offer: want a function of":   func(a *controlplane.Agents) { a.Offer = agent.Offers(func(*job) agent.Offer { return agent.Offer{} }) },
	} {
		cfg := farmConfig()
		cfg.Listen, cfg.Kinds = "127.0.0.1:0", append(cfg.Kinds, vms.Kind(), shadows.Kind())
		change(&cfg.Agents[0])
		_, err := controlplane.New(cfg)
		require.ErrorContains(t, err, want)
	}
}
