package agent_test

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

type (
	jobSpec struct {
		Needs   agent.Needs `json:"needs"`
		Seconds int         `json:"seconds,omitempty"` // how long it runs; 0 means until it is stopped
		Lingers int         `json:"lingers,omitempty"` // the seconds that it takes to stop
		Fails   bool        `json:"fails,omitempty"`
	}
	jobStatus struct {
		agent.UnitStatus `json:",inline"`
		Port             int `json:"port,omitempty"`
	}
	job  = kind.Object[jobSpec, jobStatus]
	task = agent.Task[*job]
)

var (
	jobs    = kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1", "Job"))
	daemons = kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1", "Daemon"))
	oneGPU  = agent.Resources{"gpu": 1}
)

func withPolicy(p agent.Policy) jobSpec {
	return jobSpec{Needs: agent.Needs{Resources: oneGPU, Policy: p}}
}

// farm is a fleet with declared units, which records where they run.
type farm struct {
	*fleet
	adjust      func(*controlplane.Config)
	unitNetwork memnet.Network // has the ports of units

	mu      sync.Mutex
	history []string
	names   sync.Map // of the hosts so far
}

func inFarm(t *testing.T, test func(*testing.T, *farm), adjust ...func(*controlplane.Config)) {
	synctest.Test(t, func(t *testing.T) {
		f := &farm{fleet: newFleet(t), adjust: func(cfg *controlplane.Config) {
			for _, change := range adjust {
				change(cfg)
			}
		}}
		f.dataDir = t.TempDir()
		f.start()
		f.invite()
		test(t, f)
	})
}

func needsOf(j *job) agent.Needs { return j.Spec.Needs }

func farmConfig() controlplane.Config {
	return controlplane.Config{
		Kinds: []*kind.Kind{machines.Kind(), jobs.Kind(), daemons.Kind()},
		Agents: []controlplane.Agents{{
			Kind: machines.Kind(),
			Offer: agent.Offers(func(m *machine) agent.Offer {
				return agent.Offer{
					Resources: agent.Resources{"gpu": m.Status.GPUs}, Labels: m.Status.Tools, Taints: m.Status.Disks,
					Unschedulable: m.Spec.State == "cordoned", Evacuate: m.Spec.State == "evacuate",
				}
			}),
			Runs: []agent.AnyUnits{agent.Units[*job]{Kind: jobs, Needs: needsOf}, agent.Units[*job]{Kind: daemons, Needs: needsOf}},
		}},
	}
}

func (f *farm) start() {
	cfg := farmConfig()
	cfg.DataDir, cfg.Listener = f.dataDir, f.listen(apiAddress)
	f.adjust(&cfg)
	cp, err := controlplane.New(cfg)
	require.NoError(f.t, err)
	stop := background(f.t, cp.Run)
	f.cp, f.stop = cp, func() { require.NoError(f.t, stop()) }
	require.NoError(f.t, cp.Ready(f.t.Context()))
}

// host is a running agent with one GPU. Its name is also that of its connections.
type host struct {
	*agent.Agent
	cfg  agent.Config
	stop func() error
}

func (f *farm) host(name string, adjust ...func(*agent.Config)) *host {
	m := machines.New()
	m.Name, m.Status.GPUs = name, 1
	cfg := agent.Config{
		Servers: []string{"https://" + apiAddress}, CAHash: f.hash, Token: f.token, DataDir: f.t.TempDir(), Dial: f.dialer(name),
		Kind: machines.Kind(), Object: m,
		Runners: []agent.AnyRunner{agent.Runner[*job]{Kind: jobs, Run: f.runJob}, agent.Runner[*job]{Kind: daemons, Run: f.runJob}},
	}
	if _, replaces := f.names.LoadOrStore(name, true); replaces {
		cfg.Token = f.tokenFor(name)
	}
	for _, change := range adjust {
		change(&cfg)
	}
	return f.boot(cfg)
}

func withRunner(r agent.Runner[*job]) func(*agent.Config) {
	r.Kind = jobs
	return func(cfg *agent.Config) { cfg.Runners = []agent.AnyRunner{r} }
}

func (f *farm) boot(cfg agent.Config) *host {
	a, err := agent.Join(f.t.Context(), cfg)
	require.NoError(f.t, err)
	ip := netip.AddrFrom4([4]byte{198, 18, 0, byte(crc32.ChecksumIEEE([]byte(cfg.Object.GetName())))})
	run := func(ctx context.Context) error {
		return errors.Join(a.Run(agentapi.WithNetwork(ctx, &f.unitNetwork, ip)), a.Close())
	}
	h := &host{Agent: a, cfg: cfg, stop: background(f.t, run)}
	pass(time.Second)
	return h
}

// crash stops an agent without letting it report that, and leaves it cut off.
func (f *farm) crash(h *host) {
	f.setCut(true, h.cfg.Object.GetName())
	require.NoError(f.t, h.stop())
}

func (f *farm) runJob(ctx context.Context, t *task) error {
	spec, where := t.Unit.Spec, t.Unit.Name+"@"+t.Unit.Status.Agent
	f.record("+" + where)
	defer f.record("-" + where)
	_, _ = fmt.Fprintln(t.Log, "begin")
	var end <-chan time.Time
	if spec.Seconds > 0 {
		end = time.After(time.Duration(spec.Seconds) * time.Second)
	}
	select {
	case <-end:
	case <-ctx.Done():
		<-time.After(time.Duration(spec.Lingers) * time.Second)
	}
	_, _ = fmt.Fprintln(t.Log, "end")
	if spec.Fails {
		return errors.New("broken")
	}
	return nil
}

func (f *farm) record(event string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.history = append(f.history, event)
}

// expect checks the starts (+) and stops (-) since its last call.
func (f *farm) expect(want ...string) {
	f.t.Helper()
	f.mu.Lock()
	got := slices.Clone(f.history)
	f.history = nil
	f.mu.Unlock()
	require.Equal(f.t, want, got)
}

func (f *farm) jobs() client.Typed[*job] { return client.For(f.cp.Client(), jobs) }

func newJob(name string, spec jobSpec) *job {
	j := &job{Spec: spec}
	j.Namespace, j.Name = "default", name
	return j
}

func (f *farm) submit(name string, spec jobSpec) {
	f.t.Helper()
	_, err := f.jobs().Create(f.t.Context(), newJob(name, spec))
	require.NoError(f.t, err)
	pass(500 * time.Millisecond)
}

func (f *farm) job(name string) *job {
	f.t.Helper()
	j, err := f.jobs().Get(f.t.Context(), "default", name)
	require.NoError(f.t, err)
	return j
}

func (f *farm) requireState(name string, phase agent.Phase, agentName string) {
	f.t.Helper()
	s := f.job(name).Status
	require.Equal(f.t, string(phase)+" on "+agentName, string(s.Phase)+" on "+s.Agent, "%+v", s)
}

// edit changes the spec of the job j.
func (f *farm) edit(change func(*jobSpec)) error {
	_, err := f.jobs().Mutate(f.t.Context(), "default", "j", func(j *job) error { change(&j.Spec); return nil })
	pass(time.Second)
	return err
}

// output reads the log of the job j.
func (f *farm) output(query url.Values) string {
	f.t.Helper()
	r, err := f.jobs().Stream(f.t.Context(), "default", "j", "log", query)
	require.NoError(f.t, err)
	text, err := io.ReadAll(r)
	require.NoError(f.t, errors.Join(err, r.Close()))
	return string(text)
}
