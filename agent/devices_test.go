package agent_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// gpuIDsAnnotation holds the IDs that a machine offers, separated by semicolons.
const gpuIDsAnnotation = "gpus"

func withNamedGPUs(cfg *controlplane.Config) {
	withTenants(cfg)
	cfg.Agents[0].Offer = agent.Offers(func(m *machine) agent.Offer {
		offer := agent.Offer{Resources: agent.Resources{"gpu": m.Status.GPUs}}
		if ids := m.Annotations[gpuIDsAnnotation]; ids != "" {
			offer.Devices = map[string][]string{"gpu": strings.Split(ids, ";")}
		}
		return offer
	})
}

// gpuRack is a fleet whose units fail the test if two of them use one GPU.
type gpuRack struct {
	*agenttest.Fleet
	t *testing.T

	mu    sync.Mutex
	users map[string]string // the name of a running unit by machine/ID
	runs  int
}

func inGPURack(t *testing.T, test func(*testing.T, *gpuRack)) {
	synctest.Test(t, func(t *testing.T) {
		cfg := farmConfig()
		withNamedGPUs(&cfg)
		test(t, &gpuRack{Fleet: agenttest.New(t, cfg), t: t, users: map[string]string{}})
	})
}

func (r *gpuRack) agentConfig(name string) agent.Config {
	m := machines.New()
	m.Name = name
	runners := []agent.AnyRunner{agent.Runner[*job]{Kind: jobs, Run: r.run}, agent.Runner[*job]{Kind: daemons, Run: r.run}}
	return agent.Config{Kind: machines.Kind(), Object: m, Runners: runners}
}

func (r *gpuRack) addMachine(name, ids string) *agenttest.Agent {
	a := r.AddAgent(r.agentConfig(name))
	require.NoError(r.t, r.offer(name, ids))
	return a
}

func (r *gpuRack) offer(name, ids string) error {
	defer r.Advance(time.Second)
	return offerGPUs(r.t.Context(), r.Client(), name, ids)
}

func offerGPUs(ctx context.Context, c client.Client, name, ids string) error {
	_, err := client.For(c, machines).Mutate(ctx, "", name, func(m *machine) error {
		m.Annotations[gpuIDsAnnotation] = ids
		return nil
	})
	return err
}

func (r *gpuRack) run(ctx context.Context, t *task) error {
	defer r.use(t.Unit)()
	var end <-chan time.Time
	if t.Unit.Spec.Seconds > 0 {
		end = time.After(time.Duration(t.Unit.Spec.Seconds) * time.Second)
	}
	select {
	case <-end:
	case <-ctx.Done():
		<-time.After(time.Duration(t.Unit.Spec.Lingers) * time.Second)
	}
	return nil
}

func (r *gpuRack) use(j *job) (release func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.runs++
	var own []string
	for _, id := range j.Status.Devices("gpu") {
		device := j.Status.Agent + "/" + id
		if other, used := r.users[device]; used {
			r.t.Errorf("%s starts with %s, which %s uses", j.Name, device, other)
		}
		r.users[device], own = j.Name, append(own, device)
	}
	if len(own) > 0 && int64(len(own)) != j.Spec.Needs.Resources["gpu"] {
		r.t.Errorf("%s has %v, but requests %v", j.Name, own, j.Spec.Needs.Resources)
	}
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, device := range own {
			delete(r.users, device)
		}
	}
}

func (r *gpuRack) inUse() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.users)
}

func (r *gpuRack) expect(want map[string]string) {
	r.t.Helper()
	r.Advance(time.Second)
	require.Equal(r.t, want, r.inUse())
}

func gpuJobSpec(n int64) jobSpec {
	return jobSpec{Needs: agent.Needs{Resources: agent.Resources{"gpu": n}}}
}

func (r *gpuRack) create(k kind.Type[*job], name string, spec jobSpec) {
	r.t.Helper()
	_, err := client.For(r.Client(), k).Create(r.t.Context(), newJob(name, spec))
	require.NoError(r.t, err)
}

func (r *gpuRack) submit(name string, spec jobSpec) {
	r.t.Helper()
	r.create(jobs, name, spec)
	r.Advance(time.Second)
}

func (r *gpuRack) remove(name string, options ...client.Option) {
	r.t.Helper()
	require.NoError(r.t, client.For(r.Client(), jobs).Delete(r.t.Context(), "default", name, options...))
}

func (r *gpuRack) job(name string) *job {
	r.t.Helper()
	j, err := client.For(r.Client(), jobs).Get(r.t.Context(), "default", name)
	require.NoError(r.t, err)
	return j
}

func (r *gpuRack) eventMessages() string {
	events, err := client.For(r.Client(), kind.Event).List(r.t.Context())
	require.NoError(r.t, err)
	var all []string
	for _, e := range events.Items {
		all = append(all, e.Message)
	}
	return strings.Join(all, "\n")
}

func (r *gpuRack) requireNoFailedBinding() {
	r.t.Helper()
	r.Advance(time.Minute)
	require.NotContains(r.t, r.eventMessages(), "binding to")
}

func TestDevicesAreGrantedOnce(t *testing.T) {
	inGPURack(t, func(t *testing.T, r *gpuRack) {
		for i := range 3 {
			r.create(jobs, fmt.Sprint("j", i), gpuJobSpec(1))
			r.create(daemons, fmt.Sprint("d", i), gpuJobSpec(1))
		}
		r.addMachine("a", "0;1;2;3;4;5;6;7") // all six are bound at once
		r.submit("pair", gpuJobSpec(2))
		r.submit("none", jobSpec{})
		before := r.inUse()
		require.Len(t, before, 8)
		require.Equal(t, []string{"6", "7"}, r.job("pair").Status.Devices("gpu"))
		require.Equal(t, agent.Running, r.job("none").Status.Phase)
		require.Empty(t, r.job("none").Status.Devices("gpu"))

		r.RestartControlPlane()
		r.Advance(time.Minute)
		r.submit("late", gpuJobSpec(1))
		r.expect(before)
		explanation, err := r.ControlPlane().Explain(t.Context(), r.job("late"))
		require.NoError(t, err)
		require.Contains(t, explanation.Message, "Insufficient gpu")

		freed := r.job("j1").Status.Devices("gpu")
		r.remove("j1")
		before["a/"+freed[0]] = "late"
		r.expect(before)
		r.requireNoFailedBinding()
	})
}

func TestAWithdrawnDeviceStaysWithItsUnit(t *testing.T) {
	inGPURack(t, func(t *testing.T, r *gpuRack) {
		r.addMachine("a", "0;1;2")
		r.submit("first", gpuJobSpec(1))
		require.NoError(t, r.offer("a", "2"))
		r.submit("second", gpuJobSpec(1))
		r.submit("third", gpuJobSpec(1))
		r.expect(map[string]string{"a/0": "first", "a/2": "second"})

		require.NoError(t, r.offer("a", "3")) // the same number
		r.expect(map[string]string{"a/0": "first", "a/2": "second", "a/3": "third"})
		r.submit("fourth", gpuJobSpec(1))
		r.remove("first")
		r.expect(map[string]string{"a/2": "second", "a/3": "third"})
		require.NoError(t, r.offer("a", "0;2;3"))
		r.expect(map[string]string{"a/0": "fourth", "a/2": "second", "a/3": "third"})
		r.requireNoFailedBinding()
	})
}

func TestPreemptionSparesTheHolderOfAWithdrawnDevice(t *testing.T) {
	inGPURack(t, func(t *testing.T, r *gpuRack) {
		r.addMachine("a", "0;1")
		middle, urgent := gpuJobSpec(1), gpuJobSpec(1)
		middle.Needs.Priority = 1
		urgent.Needs.Priority, urgent.Needs.Preempts = 2, true
		r.submit("low", gpuJobSpec(1))
		r.submit("middle", middle)
		require.NoError(t, r.offer("a", "1"))
		r.submit("urgent", urgent)
		r.expect(map[string]string{"a/0": "low", "a/1": "urgent"})
		require.Equal(t, int32(1), r.job("low").Status.Starts)
		r.requireNoFailedBinding()
	})
}

func TestUnitsThatWereBoundByCountKeepTheirShare(t *testing.T) {
	inGPURack(t, func(t *testing.T, r *gpuRack) {
		cfg := r.agentConfig("a")
		cfg.Object.(*machine).Status.GPUs = 3
		r.AddAgent(cfg)
		r.submit("counted", gpuJobSpec(2))
		_, err := client.For(r.Client(), machines).MutateStatus(t.Context(), "", "a", func(m *machine) error {
			m.Status.GPUs = 0
			return nil
		})
		require.NoError(t, err)
		require.NoError(t, r.offer("a", "0;1;2"))
		r.submit("first", gpuJobSpec(1))
		r.submit("second", gpuJobSpec(1))
		r.expect(map[string]string{"a/0": "first"})
		r.remove("counted")
		r.expect(map[string]string{"a/0": "first", "a/1": "second"})
		r.requireNoFailedBinding()
	})
}

func TestGangsSetsAndQuotasCountDevices(t *testing.T) {
	inGPURack(t, func(t *testing.T, r *gpuRack) {
		r.addMachine("a", "0;1;2")
		r.addMachine("b", "x;y")
		monitors := newCrew("monitor", 0, gpuJobSpec(1))
		monitors.Spec.Replicas, monitors.Spec.PerAgent = nil, true
		_, err := client.For(r.Client(), crews).Create(t.Context(), monitors)
		require.NoError(t, err)
		r.Advance(time.Second)
		member := gpuJobSpec(2)
		member.Needs.Gang, member.Needs.GangSize = "g", 2
		r.submit("m1", member)
		r.submit("m2", member)
		require.ElementsMatch(t, []string{"a/0", "b/x"}, slices.Collect(maps.Keys(r.inUse())))
		require.NoError(t, r.offer("b", "x;y;z"))
		r.Advance(time.Second)
		require.Len(t, r.inUse(), 6)

		_, err = (&fleet{t: t, cp: r.ControlPlane()}).limit("requests.gpu", "6")
		require.NoError(t, err)
		_, err = client.For(r.Client(), jobs).Create(t.Context(), newJob("more", gpuJobSpec(1)))
		require.ErrorContains(t, err, "used: requests.gpu=6")
	})
}

func TestInvalidDevicesAreRejected(t *testing.T) {
	inGPURack(t, func(t *testing.T, r *gpuRack) {
		r.addMachine("a", "0")
		for ids, want := range map[string]string{
			"0;1;0":                    `offers the device "0" of "gpu" twice`,
			"0;;1":                     `the ID at index 1 of its devices "gpu" has 0 bytes`,
			strings.Repeat("x", 129):   "has 129 bytes, want 1 to 128",
			"0,1":                      "without a comma",
			"0\n":                      "printable characters",
			strings.Repeat("x;", 1024): "more than 1024 devices",
		} {
			require.ErrorContains(t, r.offer("a", ids), want)
		}
		_, err := client.For(r.Client(), machines).MutateStatus(t.Context(), "", "a", func(m *machine) error {
			m.Status.GPUs = 1
			return nil
		})
		require.ErrorContains(t, err, `"gpu" both in Resources and in Devices`)
	})
}

func TestAnOverdueUnitKeepsOnlyItsOwnDevice(t *testing.T) {
	testenv.Long(t)
	inGPURack(t, func(t *testing.T, r *gpuRack) {
		r.addMachine("a", "0;1")
		stuck := gpuJobSpec(1)
		stuck.Lingers = 100
		r.submit("stuck", stuck)
		r.remove("stuck", client.GracePeriod(0))
		r.create(daemons, "next", gpuJobSpec(1))
		r.Advance(time.Second)
		r.submit("other", gpuJobSpec(1))
		r.Advance(time.Minute)
		r.expect(map[string]string{"a/0": "stuck", "a/1": "other"})
		require.Contains(t, r.eventMessages(), "until another one stops using the device gpu/0")
		r.Advance(time.Minute)
		r.expect(map[string]string{"a/0": "next", "a/1": "other"})
	})
}

func TestAStayUnitKeepsItsDevicesAfterAnOfflineCrash(t *testing.T) {
	testenv.Long(t)
	inGPURack(t, func(t *testing.T, r *gpuRack) {
		a := r.addMachine("a", "0;1")
		r.submit("first", gpuJobSpec(1))
		stays := gpuJobSpec(1)
		stays.Needs.Policy.OnLost = agent.Stay
		r.submit("stays", stays)
		a.Crash()
		r.StopControlPlane()
		a.Restart()
		r.Advance(10 * time.Second)
		r.expect(map[string]string{"a/1": "stays"})
	})
}

func TestDevicesAreKeptAcrossAChangeOfLeader(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 3, func(s *site, i int, cfg *controlplane.Config) {
			listener := cfg.Listener
			*cfg = farmConfig()
			cfg.Listener = listener
			withNamedGPUs(cfg)
			s.byMemberConfig(i, cfg)
		})
		r := &gpuRack{t: t, users: map[string]string{}}
		cfg := r.agentConfig("a")
		cfg.Servers, cfg.Dial = []string{"https://" + balancerAddress}, s.dialFromNAT
		cfg.CAHash, cfg.Token, cfg.DataDir = s.hash, s.token, t.TempDir()
		f := &farm{fleet: s.fleet}
		f.boot(cfg)
		require.NoError(t, offerGPUs(t.Context(), s.cp.Client(), "a", "0;1"))
		f.submit("first", gpuJobSpec(1))
		leader := slices.IndexFunc(s.planes, func(cp *controlplane.ControlPlane) bool {
			_, err := cp.Explain(t.Context(), f.job("first"))
			return err == nil
		})
		require.NoError(t, s.stops[leader]())
		s.cp = s.planes[(leader+1)%3]
		pass(timeout)
		f.submit("second", gpuJobSpec(1))
		pass(5 * time.Second)
		require.Equal(t, map[string]string{"a/0": "first", "a/1": "second"}, r.inUse())
	})
}

// requireDistinctHolders checks the control plane on its own, since an agent would hide its mistakes from Run.
func (r *gpuRack) requireDistinctHolders() (unfinished int) {
	holders := map[string]string{}
	var units []*job
	for before := int64(-1); ; { // until both kinds are read at one revision
		first, err := client.For(r.Client(), jobs).List(r.t.Context())
		require.NoError(r.t, err)
		if first.Revision == before {
			units = append(units, first.Items...)
			break
		}
		second, err := client.For(r.Client(), daemons).List(r.t.Context())
		require.NoError(r.t, err)
		before, units = first.Revision, second.Items
	}
	for _, j := range slices.DeleteFunc(units, func(j *job) bool { return j.Status.Ended() }) {
		unfinished++
		for _, id := range j.Status.Devices("gpu") {
			if device := j.Status.Agent + "/" + id; j.Status.Agent != "" {
				require.Empty(r.t, holders[device], "%s also holds %s", j.Name, device)
				holders[device] = j.Name
			}
		}
	}
	return unfinished
}

func TestNoDeviceIsUsedTwice(t *testing.T) {
	testenv.Long(t)
	for seed := range uint64(3) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inGPURack(t, func(t *testing.T, r *gpuRack) { r.shake(rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func (r *gpuRack) shake(random *rand.Rand) {
	const allIDs = "0;1;2;3"
	names := []string{"a", "b"}
	hosts := []*agenttest.Agent{r.addMachine("a", allIDs), r.addMachine("b", allIDs)}
	var created []string
	for step := range 80 {
		i := random.IntN(len(hosts))
		switch random.IntN(14) {
		case 0:
			hosts[i].Crash()
			hosts[i].Restart()
		case 1:
			hosts[i].Cut()
		case 2, 3:
			hosts[i].Heal()
		case 4, 5:
			ids := slices.DeleteFunc(strings.Split(allIDs, ";"), func(string) bool { return random.IntN(3) == 0 })
			require.NoError(r.t, r.offer(names[i], strings.Join(ids, ";")))
		case 6:
			r.RestartControlPlane()
		case 7, 8:
			if len(created) > 0 {
				r.remove(created[len(created)-1], client.GracePeriod(0))
				created = created[:len(created)-1]
			}
		default:
			spec := gpuJobSpec(1 + random.Int64N(2))
			spec.Seconds, spec.Lingers = 1+random.IntN(40), 20*random.IntN(2)
			spec.Needs.Priority, spec.Needs.Preempts = random.Int32N(3), true
			spec.Needs.Policy.OnLost = []agent.LossPolicy{agent.Move, agent.Stay}[random.IntN(2)]
			created = append(created, fmt.Sprint("j", step))
			r.create(jobs, fmt.Sprint("j", step), spec)
			r.create(daemons, fmt.Sprint("d", step), spec)
		}
		r.Advance(time.Duration(random.IntN(3)*random.IntN(8000)) * time.Millisecond)
		r.requireDistinctHolders()
	}
	for i, host := range hosts {
		host.Heal()
		require.NoError(r.t, r.offer(names[i], allIDs))
	}
	for waited := 0; r.requireDistinctHolders() > 0; waited++ {
		require.Less(r.t, waited, 100, "units do not finish")
		r.Advance(20 * time.Second)
	}
	r.Advance(time.Minute)
	require.Empty(r.t, r.inUse())
	require.Greater(r.t, r.runs, 30)
}
