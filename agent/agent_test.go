package agent_test

import (
	"context"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

func TestUnitsOfALostAgentMove(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		a := f.join("a")
		require.True(t, agent.Ready(f.machine("a")))
		require.Equal(t, "up", f.machine("a").Status.State)
		f.addVM("web", "")
		b := f.join("b")
		pass(time.Minute)
		require.Len(t, a.mine.List(), 1)
		require.Empty(t, b.mine.List())

		f.setCut(true, a.dir)
		pass(timeout * 2 / 3)
		require.Equal(t, "a", f.vm("web").Spec.Machine)
		pass(timeout / 2)
		require.False(t, agent.Ready(f.machine("a")))
		require.Equal(t, "b", f.vm("web").Spec.Machine)
		require.Len(t, b.mine.List(), 1)
		require.Subset(t, f.events(), []string{"a: No heartbeat for 40s", "web: Machine a is lost"})
		require.Len(t, a.mine.List(), 1, "it cannot know yet")

		f.setCut(false, a.dir)
		pass(time.Minute)
		require.True(t, agent.Ready(f.machine("a")))
		require.Empty(t, a.mine.List())
		require.Equal(t, "b", f.vm("web").Spec.Machine)
	})
}

func TestNothingIsScheduledOnALostAgent(t *testing.T) {
	testenv.Long(t)
	inFleet(t, func(t *testing.T, f *fleet) {
		a := f.join("a")
		require.NoError(t, a.stop())
		pass(time.Minute)
		f.stop()
		f.start() // it must not mistake the old Lease for a heartbeat
		f.addVM("web", "")
		require.Empty(t, f.vm("web").Spec.Machine)
		require.Contains(t, strings.Join(f.events(), "\n"), "web: 0/1 machines are available: 1 machine(s) were not ready.")
		f.rejoin("a", a.dir, "")
		pass(5 * time.Second)
		require.Equal(t, "a", f.vm("web").Spec.Machine)
	})
}

func TestDeletingTheObjectRemovesTheAgent(t *testing.T) {
	testenv.Long(t)
	inFleet(t, func(t *testing.T, f *fleet) {
		a, _ := f.join("a"), f.join("b")
		f.addVM("web", "a")
		require.NoError(t, client.For(f.cp.Client(), machines).Delete(t.Context(), "", "a"))
		pass(2 * time.Second)
		require.Equal(t, "b", f.vm("web").Spec.Machine)
		pass(timeout / 4)
		require.ErrorIs(t, a.stop(), agent.ErrRemoved)
		_, err := client.For(f.cp.Client(), kind.Lease).Get(t.Context(), "kube-system", "agent.a.machines.example.com")
		require.True(t, apierrors.IsNotFound(err), "%v", err)

		f.rejoin("a", a.dir, f.token)
		require.True(t, agent.Ready(f.machine("a")))
		f.addVM("stray", "No such/machine")
		pass(2 * time.Second)
		require.Contains(t, []string{"a", "b"}, f.vm("stray").Spec.Machine)
	})
}

func TestAnInvalidStatusEndsRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		cfg := f.config(apiAddress)
		cfg.Admission = []admission.Plugin{{Name: "states", Validate: func(_ context.Context, r *admission.Request) error {
			if r.Subresource == "status" && r.Kind.Is(machines.Kind()) {
				return apierrors.NewBadRequest("no such state")
			}
			return nil
		}}}
		var err error
		f.cp, err = controlplane.New(cfg)
		require.NoError(t, err)
		background(t, f.cp.Run)
		f.invite()
		require.ErrorContains(t, f.join("a").stop(), "no such state")
	})
}

func TestUnitsStayWhileTheControlPlaneIsDown(t *testing.T) {
	testenv.Long(t)
	inFleet(t, func(t *testing.T, f *fleet) {
		a, _, c := f.join("a"), f.join("b"), f.join("c")
		f.addVM("web", "a")
		f.addVM("db", "c")
		before := f.vm("web").ResourceVersion
		f.stop()
		require.NoError(t, a.stop())
		require.NoError(t, c.stop())
		a = f.rejoin("a", a.dir, "") // needs neither a token nor the control plane
		pass(10 * time.Minute)
		f.start()
		pass(timeout * 3 / 4)
		require.Equal(t, "c", f.vm("db").Spec.Machine, "every agent gets a whole timeout")
		pass(2 * timeout)
		require.NotEqual(t, "c", f.vm("db").Spec.Machine)
		require.Equal(t, before, f.vm("web").ResourceVersion)
		_, mine := a.mine.Get("default", "web")
		require.True(t, mine)
		text, err := f.log("web")
		require.NoError(t, err, "its address has changed")
		require.Equal(t, "a: GET /log/default/web ", text)
	})
}

func TestUnitsStayWhileTheControlPlaneIsUnreachable(t *testing.T) {
	testenv.Long(t)
	inFleet(t, func(t *testing.T, f *fleet) {
		a, b := f.join("a"), f.join("b")
		f.addVM("web", "a")
		before := f.vm("web").ResourceVersion
		pass(2 * timeout)
		f.setCut(true, a.dir, b.dir)
		pass(5 * time.Minute)
		require.False(t, agent.Ready(f.machine("a")))
		f.setCut(false, b.dir)
		pass(timeout * 3 / 4)
		f.setCut(false, a.dir)
		pass(2 * timeout)
		require.True(t, agent.Ready(f.machine("a")))
		require.Equal(t, before, f.vm("web").ResourceVersion)
	})
}

func TestATokenTakesOnlyTheNameOfALostAgent(t *testing.T) {
	testenv.Long(t)
	inFleet(t, func(t *testing.T, f *fleet) {
		old := f.join("a")
		f.addVM("web", "a")
		rejected := func(name string) {
			_, err := agent.Join(t.Context(), f.agentConfig(name, t.TempDir(), f.token))
			require.ErrorContains(t, err, "the name "+name+" belongs to a live agent")
		}
		rejected("a")
		f.stop()
		f.start()
		rejected("a")

		idle, err := agent.Join(t.Context(), f.agentConfig("b", t.TempDir(), f.token))
		require.NoError(t, err)
		require.NoError(t, idle.Close())
		rejected("b") // it has not run yet

		f.setCut(true, old.dir)
		pass(timeout + time.Second)
		f.join("b")
		f.rejoin("a", t.TempDir(), f.tokenFor("a"))
		f.setCut(false, old.dir)
		_, err = client.For(old.Client(), vms).Get(t.Context(), "default", "web")
		require.ErrorContains(t, err, "another agent has joined under the name a")
		pass(5 * time.Second)
		require.ErrorIs(t, old.stop(), agent.ErrRemoved)
		require.True(t, agent.Ready(f.machine("a")))
	})
}

func TestCertificatesAreRenewed(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		const day = 24 * time.Hour
		a := f.join("a")
		f.addVM("web", "a")
		off := func(d time.Duration) {
			require.NoError(t, a.stop())
			f.stop()
			pass(d)
			f.start()
		}
		for range 2 { // together longer than a certificate lasts
			off(300 * day)
			a = f.rejoin("a", a.dir, "")
			pass(timeout)
			_, err := f.log("web")
			require.NoError(t, err)
		}

		off(400 * day)
		f.invite()
		pass(timeout + time.Second)
		a = f.rejoin("a", a.dir, f.token)

		require.NoError(t, a.stop())
		require.NoError(t, os.WriteFile(filepath.Join(a.dir, "pki", "client.pem"), []byte("corrupt"), 0o600))
		pass(timeout + time.Second)
		f.rejoin("a", a.dir, f.token)
		_, err := f.log("web")
		require.NoError(t, err, "the serving certificate of the former instance is replaced too")
	})
}

func TestSubresourcesAreForwarded(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		f.addVM("web", "")
		_, err := f.log("web")
		require.ErrorContains(t, err, "VM web is not bound to any Machine yet")
		a := f.join("a")
		pass(5 * time.Second)
		admin := client.For(f.cp.Client(), vms)
		got, err := admin.Post(t.Context(), "default", "web", "log", []byte("body"))
		require.NoError(t, err)
		require.Equal(t, "a: POST /log/default/web body", string(got))
		_, err = admin.Stream(t.Context(), "default", "web", "log", url.Values{"respond": {"missing"}})
		require.True(t, apierrors.IsNotFound(err), "%v", err)
		_, err = admin.Stream(t.Context(), "default", "web", "log", url.Values{"respond": {"redirect"}})
		require.ErrorContains(t, err, "Machine a responded 302 Found")

		b := f.join("b") // addresses are reused
		_, err = client.For(a.Client(), kind.Lease).Mutate(t.Context(), "kube-system", "agent.a.machines.example.com", func(l *coordinationv1.Lease) error {
			l.Annotations["agent.keelson.dev/address"] = b.address
			return nil
		})
		require.NoError(t, err)
		_, err = f.log("web")
		require.ErrorContains(t, err, "its address leads to another agent")

		require.NoError(t, a.stop())
		_, err = f.log("web")
		require.True(t, apierrors.IsServiceUnavailable(err), "%v", err)
	})
}

func TestAgentsSurviveTheLossOfAMember(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		addresses := map[string]string{"x": apiAddress, "y": "192.0.2.2:6443", "z": "192.0.2.3:6443"}
		peers := []store.Peer{{Name: "x", Addr: "x"}, {Name: "y", Addr: "y"}, {Name: "z", Addr: "z"}}
		members, stops := map[string]*controlplane.ControlPlane{}, map[string]func() error{}
		for name, address := range addresses {
			cfg := f.config(address)
			cfg.Member = &controlplane.MemberConfig{
				Name: name, Peers: peers, Listener: f.listen(name), Disk: &store.MemoryDisk{},
				Dial: func(ctx context.Context, addr string) (net.Conn, error) { return f.dialer(name)(ctx, "", addr) },
			}
			cp, err := controlplane.New(cfg)
			require.NoError(t, err)
			members[name], stops[name] = cp, background(t, cp.Run)
		}
		f.cp = members["y"]
		f.invite()
		pass(10 * time.Second)
		a, _ := f.join("a"), f.join("b") // they are told only of x
		f.addVM("web", "a")
		before := f.vm("web").ResourceVersion
		require.NoError(t, stops["x"]())
		pass(2 * timeout)
		require.True(t, agent.Ready(f.machine("a")))
		require.Equal(t, before, f.vm("web").ResourceVersion)
		require.NoError(t, a.stop())
		pass(2 * timeout)
		require.Equal(t, "b", f.vm("web").Spec.Machine)
	})
}

func TestJoinReportsMistakes(t *testing.T) {
	inFleet(t, func(t *testing.T, f *fleet) {
		used, running := f.join("used"), f.join("running")
		require.NoError(t, used.stop())
		for want, change := range map[string]func(*agent.Config){
			"DataDir: required":                func(c *agent.Config) { c.DataDir = "" },
			"Kind: required":                   func(c *agent.Config) { c.Kind = nil },
			"vms.example.com is namespaced":    func(c *agent.Config) { c.Kind = vms.Kind() },
			"Object: got <nil>":                func(c *agent.Config) { c.Object = nil },
			"that is not nil":                  func(c *agent.Config) { c.Object = (*machine)(nil) },
			`Object: the name "A"`:             func(c *agent.Config) { c.Object.SetName("A") },
			"want at most 226":                 func(c *agent.Config) { c.Object.SetName(strings.Repeat("a", 240)) },
			"Handler: required":                func(c *agent.Config) { c.Handler = nil },
			"want a unicast IP address":        func(c *agent.Config) { c.Listener = f.listen("224.0.0.1:1") },
			"Servers: empty":                   func(c *agent.Config) { c.Servers = nil },
			"Token: it has 5 characters":       func(c *agent.Config) { c.Token = "wrong" },
			"does not accept the token abcdef": func(c *agent.Config) { c.Token = "abcdef.0123456789abcdef" },
			"its CA has another hash":          func(c *agent.Config) { c.CAHash = "sha256:" + strings.Repeat("0", 64) },
			"another agent has this directory": func(c *agent.Config) { c.DataDir = used.dir },
			"is in use by a running agent":     func(c *agent.Config) { c.DataDir = running.dir },
			"Object: Machine.example.com":      func(c *agent.Config) { c.Object.SetLabels(map[string]string{"not valid": ""}) },
			"racks.example.com is not a kind of agents": func(c *agent.Config) {
				c.Kind = kind.Must(kind.Define[state, machineStatus]("example.com/v1", "Rack")).ClusterScoped().Kind()
			},
		} {
			cfg := f.agentConfig("a", t.TempDir(), f.token)
			change(&cfg)
			_, err := agent.Join(t.Context(), cfg)
			require.Error(t, err, want)
			require.Regexp(t, want, err.Error())
		}
	})
}
