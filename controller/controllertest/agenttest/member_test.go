package agenttest_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

type (
	noteStatus struct {
		SeenBy string `json:"seenBy,omitempty"`
	}
	Note = kind.Object[struct{}, noteStatus]
)

var notes = kind.Must(kind.Define[struct{}, noteStatus]("example.com/v1", "Note"))

// site has three members whose controllers sign each note with the member's name, and an agent that runs an Exclusive VM.
type site struct {
	*agenttest.Fleet
	t             *testing.T
	starts, stops atomic.Int32 // of the VM
}

func withSite(t *testing.T, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{Fleet: agenttest.NewHA(t, signing("member-1"), signing("member-2"), signing("member-3")), t: t}
		agenttest.ReplaceRun(s.Fleet, vms, func(ctx context.Context, _ *agent.Task[*VM]) error {
			s.starts.Add(1)
			<-ctx.Done()
			s.stops.Add(1)
			return nil
		})
		s.Join("a")
		s.runVM("web")
		test(t, s)
	})
}

func signing(member string) controlplane.Config {
	sign := func(_ context.Context, _ client.Client, n *Note) (controller.Result, error) {
		n.Status.SeenBy = member
		return controller.Result{}, nil
	}
	exclusive := agent.Policy{OnLost: agent.Exclusive, Restart: agent.Always}
	needs := func(*VM) agent.Needs { return agent.Needs{Policy: exclusive} }
	return controlplane.Config{Parts: app.Parts{app.Agents(hosts), app.Units(vms).WithNeeds(needs), controller.Define(notes, sign)}}
}

func (s *site) runVM(name string) {
	s.t.Helper()
	_, err := client.For(s.Client(), vms).Create(s.t.Context(), &VM{Namespace: "default", Name: name})
	require.NoError(s.t, err)
	agenttest.WaitFor(s.Fleet, vms, "default", name, func(vm *VM) bool { return vm.Status.Available() })
}

// requireSigned checks which member's controller handles a new note.
func (s *site) requireSigned(by *agenttest.Member) {
	s.t.Helper()
	n, err := client.For(s.Client(), notes).Create(s.t.Context(), &Note{Namespace: "default", GenerateName: "probe-"})
	require.NoError(s.t, err)
	n = agenttest.WaitFor(s.Fleet, notes, "default", n.Name, func(n *Note) bool { return n.Status.SeenBy != "" })
	require.Equal(s.t, by.Name(), n.Status.SeenBy)
}

// writeThrough creates a note at one member, which may take ten seconds.
func writeThrough(t *testing.T, m *agenttest.Member) error {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := client.For(m.ControlPlane().Client(), notes).Create(ctx, &Note{Namespace: "default", GenerateName: "direct-"})
	return err
}

func TestFailoverUnderWrites(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		// The writer and the informer keep the client that they got before any failure.
		c := s.Client()
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		seen := controller.NewInformer(c, notes, controller.InformerConfig{})
		running.Go(func() { _ = seen.Run(ctx) })
		acknowledged := make(chan string, 10000)
		running.Go(func() {
			for i := 0; rest(ctx, time.Second); i++ {
				if n, err := client.For(c, notes).Create(ctx, &Note{Namespace: "default", Name: fmt.Sprint("n", i)}); err == nil {
					acknowledged <- n.Name
				}
			}
		})

		for _, vanishes := range []bool{false, true} {
			old := s.Leader()
			if vanishes {
				old.Cut()
			}
			old.Stop()
			require.NotSame(t, old, s.Leader())
			s.requireSigned(s.Leader())
			before := len(acknowledged)
			s.Advance(time.Minute) // longer than the agent's lease
			require.Greater(t, len(acknowledged), before)
			old.Heal()
			old.Restart()
			require.NoError(t, writeThrough(t, old))
		}

		for range len(acknowledged) {
			name := <-acknowledged
			n, ok := seen.Get("default", name)
			require.True(t, ok, name)
			require.NotEmpty(t, n.Status.SeenBy, name)
		}
		require.EqualValues(t, 1, s.starts.Load())
		require.Zero(t, s.stops.Load())
	})
}

func TestCutOffLeader(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		old := s.Leader()
		s.requireSigned(old)
		require.Same(t, old.ControlPlane(), s.ControlPlane(), "the client must be among those who have to fail over")
		watch, err := client.For(s.Client(), kind.Namespace).Watch(t.Context())
		require.NoError(t, err)
		defer watch.Close()

		old.Cut()
		for err == nil {
			_, err = watch.Next(t.Context())
		}
		require.True(t, apierrors.IsServiceUnavailable(err), "%v", err)
		s.Join("b") // whose first server does not respond
		require.Error(t, writeThrough(t, old))
		require.Error(t, old.ControlPlane().Health())
		next := s.Leader()
		require.NotSame(t, old, next)
		s.requireSigned(next)
		s.Advance(time.Minute)
		require.Zero(t, s.stops.Load())
		s.runVM("second")

		old.Heal()
		s.Advance(15 * time.Second)
		require.NoError(t, writeThrough(t, old))
		require.NoError(t, old.ControlPlane().Health())
		s.requireSigned(next)
	})
}

func TestLostQuorumReturns(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		members := s.Members()
		members[1].Stop()
		members[2].Cut()
		require.Error(t, writeThrough(t, members[0]))
		_, err := client.For(s.Client(), notes).List(t.Context())
		require.True(t, apierrors.IsServiceUnavailable(err), "%v", err)
		require.ErrorContains(t, err, "no quorum while member-2 is stopped and member-3 is cut off")
		s.Advance(time.Minute)
		require.EqualValues(t, 1, s.stops.Load(), "an Exclusive unit outlives no lease")

		members[0].Restart() // it cannot become ready yet
		members[2].Heal()
		s.requireSigned(s.Leader())
		s.Advance(time.Minute)
		require.EqualValues(t, 2, s.starts.Load())

		s.RestartControlPlane()
		for _, m := range members {
			require.NoError(t, writeThrough(t, m))
		}
	})
}

func TestRestoreOfSeveralMembers(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.Members()[0].Cut()
		restore := s.Backup()
		s.runVM("later")
		restore()
		for _, m := range s.Members() {
			page, err := client.For(m.ControlPlane().Client(), vms).List(t.Context())
			require.NoError(t, err)
			require.Len(t, page.Items, 1, m.Name())
		}
		listed, err := s.ControlPlane().Members(t.Context())
		require.NoError(t, err)
		require.True(t, slices.EqualFunc(listed, s.Members(), func(l controlplane.Member, m *agenttest.Member) bool {
			return l.Voter && l.Name == m.Name()
		}), "%+v", listed)
		s.Leader().Stop()
		s.requireSigned(s.Leader())
	})
}

// fatalT turns a fatal failure into a panic with its message.
type fatalT struct{ *testing.T }

func (fatalT) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

func requireFatal(t *testing.T, want string, call func()) {
	t.Helper()
	var message any
	func() {
		defer func() { message = recover() }()
		call()
	}()
	require.Contains(t, fmt.Sprint(message), want)
}

func TestMisuseOfMembers(t *testing.T) {
	cfg := signing("any")
	requireFatal(t, "NewHA needs virtual time", func() { agenttest.NewHA(fatalT{t}, cfg, cfg, cfg) })
	synctest.Test(t, func(t *testing.T) {
		requireFatal(t, "each of 3 to 7 members, got 1", func() { agenttest.NewHA(fatalT{t}, cfg) })
		shared := controlplane.Config{Self: new(controlplane.Self)}
		requireFatal(t, "member-1 and member-3 have the same Self", func() { agenttest.NewHA(fatalT{t}, shared, cfg, shared) })
		counted := controlplane.Config{Metrics: prometheus.NewRegistry()}
		requireFatal(t, "member-1 and member-2 have the same Metrics", func() { agenttest.NewHA(fatalT{t}, counted, counted, cfg) })
		joining := controlplane.Config{Join: controlplane.JoinConfig{Servers: []string{"https://192.0.2.1:6443"}}}
		requireFatal(t, "NewHA: leave Member and Join empty", func() { agenttest.NewHA(fatalT{t}, cfg, joining, cfg) })

		single := agenttest.New(fatalT{t}, cfg)
		requireFatal(t, "Member.Cut needs a fleet from NewHA", single.Leader().Cut)
		single.StopControlPlane()
		requireFatal(t, "member-1 is stopped", func() { single.Leader() })

		fleet := agenttest.NewHA(fatalT{t}, cfg, cfg, cfg)
		agenttest.ReplaceRun(fleet, vms, runUntilStopped)
		members := fleet.Members()
		members[0].Stop()
		requireFatal(t, "member-2 is not safe to stop", func() { members[1].Upgrade(cfg) })
		members[2].Cut()
		const noQuorum = "no quorum while member-1 is stopped and member-3 is cut off: call Member.Restart or Member.Heal first"
		requireFatal(t, noQuorum, func() { fleet.Leader() })
		requireFatal(t, noQuorum, func() { fleet.Join("a") })
		requireFatal(t, noQuorum, func() { fleet.Backup() })
		requireFatal(t, noQuorum, func() { agenttest.WaitGone(fleet, vms, "default", "web") })
	})
}
