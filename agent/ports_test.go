package agent_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// withPorts returns a unit with the TCP port web and the UDP port game.
func withPorts(p agent.Policy) jobSpec {
	return jobSpec{Needs: agent.Needs{Policy: p, Ports: []agent.Port{{Name: "web"}, {Name: "game", UDP: true}}}}
}

// servingWeb returns a runner that handles each connection to the port web, and then closes it.
func servingWeb(handle func(net.Conn)) agent.Runner[*job] {
	return agent.Runner[*job]{Run: func(_ context.Context, t *task) error {
		l, err := t.Listen("web")
		for err == nil {
			var conn net.Conn
			if conn, err = l.Accept(); err == nil {
				go func() {
					defer func() { _ = conn.Close() }()
					handle(conn)
				}()
			}
		}
		return err
	}}
}

// shout responds at the end of the input.
func shout(conn net.Conn) {
	text, _ := io.ReadAll(conn)
	_, _ = io.WriteString(conn, strings.ToUpper(string(text)))
}

func requireShouts(t *testing.T, conn net.Conn, text string) {
	t.Helper()
	_, err := io.WriteString(conn, text)
	require.NoError(t, err)
	require.NoError(t, conn.(interface{ CloseWrite() error }).CloseWrite())
	got, err := io.ReadAll(conn)
	require.NoError(t, errors.Join(err, conn.Close()))
	require.Equal(t, strings.ToUpper(text), string(got))
}

func TestPortsAreKeptForTheBinding(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		seen := func(step string, t *task) {
			f.record(fmt.Sprint(step, " ", t.Unit.Status.Address("web"), " ", t.Unit.Status.UnitStatus.Port("game")))
		}
		runner := servingWeb(shout)
		serve := runner.Run
		runner.Prepare = func(_ context.Context, t *task) error {
			seen("prepare", t)
			if _, err := t.Listen("web"); err == nil {
				return errors.New("Prepare could listen")
			}
			return nil
		}
		runner.Probes = func(t *task) agent.Probes {
			if t.Unit.Status.UnitStatus.Port("web") == 0 {
				seen("probes", t)
			}
			return agent.Probes{}
		}
		runner.Run = func(ctx context.Context, t *task) error {
			seen("run", t)
			return serve(ctx, t)
		}
		h := f.host("a", withRunner(runner), func(cfg *agent.Config) { cfg.AdvertiseIP = "198.18.7.7" })
		f.submit("j", withPorts(agent.Policy{OnLost: agent.Stay, Restart: agent.Always}))
		s := f.job("j").Status
		require.Regexp(t, `^198\.18\.7\.7:2\d{4}$`, s.Address("web"))
		require.NotEqual(t, s.UnitStatus.Port("web"), s.UnitStatus.Port("game"))
		both := fmt.Sprint(" ", s.Address("web"), " ", s.UnitStatus.Port("game"))
		f.expect("prepare"+both, "run"+both)

		require.NoError(t, f.edit(func(s *jobSpec) { s.Lingers = 1 }))
		f.expect("prepare"+both, "run"+both)

		f.crash(h)
		f.boot(h.cfg)
		pass(10 * time.Second)
		f.expect("run" + both)
		conn, err := f.unitNetwork.Dial(t.Context(), "tcp", s.Address("web"))
		require.NoError(t, err)
		requireShouts(t, conn, "offline")
		f.setCut(false, "a")
		pass(time.Minute)
		require.Equal(t, s.Keelson.Addresses, f.job("j").Status.Keelson.Addresses)

		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
		f.requireState("j", agent.Waiting, "")
		require.Empty(t, f.job("j").Status.Address("web"))
		require.Empty(t, f.job("j").Status.Keelson.Ports)
	})
}

func TestPortsOfAMachineRunOut(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		taken, err := f.unitNetwork.Listen("198.18.7.7:7001") // by another process
		require.NoError(t, err)
		h := f.host("a", func(cfg *agent.Config) { cfg.PortRange, cfg.AdvertiseIP = "7000-7002", "198.18.7.7" })
		one := jobSpec{Needs: agent.Needs{Ports: []agent.Port{{Name: "web"}}}}
		numbers := func() []int {
			return []int{f.job("j").Status.UnitStatus.Port("web"), f.job("k").Status.UnitStatus.Port("web")}
		}
		f.submit("j", one)
		f.submit("k", one)
		before := numbers()
		require.ElementsMatch(t, []int{7000, 7002}, before)

		f.submit("l", one)
		require.NoError(t, h.stop())
		f.boot(h.cfg) // the waiting unit must not get the number of one that has yet to start again
		pass(10 * time.Second)
		require.Equal(t, before, numbers())
		require.Zero(t, f.job("l").Status.Starts)
		require.Equal(t, "no number from 7000 to 7002 is free for the port web on a", f.job("l").Status.Message)

		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
		pass(10 * time.Second)
		require.Equal(t, before[0], f.job("l").Status.UnitStatus.Port("web"))
		require.NoError(t, taken.Close())
	})
}

func TestPortsAreValidated(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		for want, ports := range map[string][]agent.Port{
			`a port with the name "Web"`:  {{Name: "Web"}},
			`a port with the name ""`:     {{}},
			"two ports with the name dns": {{Name: "dns"}, {Name: "dns", UDP: true}},
			"private, which needs TCP":    {{Name: "dns", UDP: true, Private: true}},
			"33 ports, want at most 32":   make([]agent.Port, 33),
		} {
			_, err := f.jobs().Create(t.Context(), newJob("bad", jobSpec{Needs: agent.Needs{Ports: ports}}))
			require.ErrorContains(t, err, want)
		}
		h := f.host("a")
		f.submit("j", withPorts(agent.Policy{}))
		err := f.edit(func(s *jobSpec) { s.Needs.Ports[1].UDP = false })
		require.ErrorContains(t, err, "its ports cannot change while it is bound to a")

		report := func(c client.Client, change func(*agent.ExtendedStatus)) error {
			_, err := client.For(c, jobs).MutateStatus(t.Context(), "default", "j", func(j *job) error {
				change(j.Status.Keelson)
				return nil
			})
			return err
		}
		err = report(f.cp.Client(), func(e *agent.ExtendedStatus) { e.Addresses["web"] = "198.18.1.1:80" })
		require.True(t, apierrors.IsForbidden(err))
		require.True(t, apierrors.IsForbidden(report(h.Client(), func(e *agent.ExtendedStatus) { e.Ports[1].UDP = false })))
		for name, address := range map[string]string{"web": "example.com:80", "game": "0.0.0.0:80", "ssh": "198.18.1.1:22"} {
			err := report(h.Client(), func(e *agent.ExtendedStatus) { e.Addresses[name] = address })
			require.ErrorContains(t, err, "status.keelson.addresses")
		}

		for want, change := range map[string]func(*agent.Config){
			`PortRange: "9-8"`:           func(cfg *agent.Config) { cfg.PortRange = "9-8" },
			`PortRange: "1-65536"`:       func(cfg *agent.Config) { cfg.PortRange = "1-65536" },
			`AdvertiseIP: "0.0.0.0"`:     func(cfg *agent.Config) { cfg.AdvertiseIP = "0.0.0.0" },
			`AdvertiseIP: "127.0.0.1:1"`: func(cfg *agent.Config) { cfg.AdvertiseIP = "127.0.0.1:1" },
		} {
			cfg := h.cfg
			change(&cfg)
			_, err := agent.Join(t.Context(), cfg)
			require.ErrorContains(t, err, want)
		}
	})
}

func TestPortsOfANewReleaseApplyAtTheNextStart(t *testing.T) {
	var upgraded atomic.Bool
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a")
		spec := withPorts(agent.Policy{})
		spec.Needs.Ports = append(spec.Needs.Ports, agent.Port{Name: "hides"}, agent.Port{Name: "shows", Private: true})
		f.submit("j", spec)
		before := f.job("j").Status
		upgraded.Store(true)
		require.NoError(t, h.stop())
		f.boot(h.cfg)
		after := f.job("j").Status
		require.Equal(t, before.Fence, after.Fence)
		require.Equal(t, agent.Running, after.Phase)
		require.NotZero(t, after.UnitStatus.Port("metrics"))
		require.Equal(t, before.UnitStatus.Port("web"), after.UnitStatus.Port("web"))
		require.Zero(t, after.UnitStatus.Port("game"))
		require.Regexp(t, `^127\.`, after.Address("hides"))
		require.NotRegexp(t, `^127\.`, after.Address("shows"))
	}, func(cfg *controlplane.Config) {
		cfg.Agents[0].Runs[0] = agent.Units[*job]{Kind: jobs, Needs: func(j *job) agent.Needs {
			if upgraded.Load() {
				return agent.Needs{Ports: []agent.Port{{Name: "metrics"}, {Name: "web"}, {Name: "hides", Private: true}, {Name: "shows"}}}
			}
			return j.Spec.Needs
		}}
	})
}

func TestSocketsEndWithTheRun(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", withRunner(agent.Runner[*job]{Run: func(_ context.Context, t *task) error {
			_, err := t.Listen("game")
			f.record(err.Error())
			l, errTCP := t.Listen("web")
			packets, errUDP := t.ListenPacket("game")
			if err := errors.Join(errTCP, errUDP); err != nil {
				return err
			}
			if _, err := l.Accept(); err != nil {
				return err
			}
			_, player, err := packets.ReadFrom(make([]byte, 10))
			if err != nil {
				return err
			}
			_, _, _ = packets.ReadFrom(make([]byte, 10)) // until the unit is stopped
			_, err = packets.WriteTo([]byte("bye"), player)
			return err
		}}))
		f.submit("j", withPorts(agent.Policy{}))
		f.expect(`agent: Listen: the unit has no TCP port "game": declare it in Needs.Ports`)
		s := f.job("j").Status
		web, err := f.unitNetwork.Dial(t.Context(), "tcp", s.Address("web"))
		require.NoError(t, err)
		game, err := f.unitNetwork.Dial(t.Context(), "udp", s.Address("game"))
		require.NoError(t, err)
		_, err = io.WriteString(game, "hi")
		require.NoError(t, err)

		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
		f.requireState("j", agent.Canceled, "a")
		buffer := make([]byte, 10)
		n, err := game.Read(buffer)
		require.NoError(t, err)
		require.Equal(t, "bye", string(buffer[:n]))
		_, err = web.Read(buffer)
		require.Equal(t, io.EOF, err)
		_, err = f.unitNetwork.ListenPacket(s.Address("game"))
		require.NoError(t, err)
	})
}

func (bareEngine) Locate(_, _ string, number uint16) (agentapi.Sandbox, uint16, bool) {
	return agentapi.Sandbox{}, number, true
}

func TestPrivatePorts(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a", withRunner(servingWeb(shout)), func(cfg *agent.Config) { cfg.AdvertiseIP = "198.18.7.7" })
		spec := withPorts(agent.Policy{})
		spec.Needs.Ports[0].Private = true
		f.submit("j", spec)
		s := f.job("j").Status
		require.Regexp(t, `^127\.`, s.Address("web"))
		require.Regexp(t, `^198\.`, s.Address("game"))
		public := fmt.Sprint("198.18.7.7:", s.UnitStatus.Port("web"))
		_, err := f.unitNetwork.Dial(t.Context(), "tcp", public)
		require.Error(t, err)
		conn, err := f.jobs().Dial(t.Context(), "default", "j", "web")
		require.NoError(t, err)
		requireShouts(t, conn, "private")

		j := jobs.Copy(f.job("j"))
		j.Status.Keelson.Addresses["web"] = public
		_, err = client.For(h.Client(), jobs).UpdateStatus(t.Context(), j)
		require.ErrorContains(t, err, "status.keelson.addresses")
	})
}

func TestAWrongAddressIsReported(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", func(cfg *agent.Config) { cfg.AdvertiseIP = "198.18.7.7" })
		ports := []agent.Port{{Name: "good"}, {Name: "hidden"}, {Name: "safe", Private: true}, {Name: "open", Private: true}, {Name: "unused"}}
		f.submit("j", jobSpec{Needs: agent.Needs{Ports: ports}})
		pass(10 * time.Second)
		for name, ip := range map[string]string{"good": "198.18.7.7", "hidden": "127.0.0.1", "safe": "127.0.0.1", "open": "198.18.7.7"} {
			_, err := f.unitNetwork.Listen(fmt.Sprint(ip, ":", f.job("j").Status.UnitStatus.Port(name)))
			require.NoError(t, err)
		}
		pass(time.Minute)
		events, err := client.For(f.cp.Client(), kind.Event).List(t.Context())
		require.NoError(t, err)
		var warnings []string
		for _, e := range events.Items {
			if strings.HasPrefix(e.Reason, "Port") {
				warnings = append(warnings, fmt.Sprint(e.Reason, " ", regexp.MustCompile(`port \w+`).FindString(e.Message), " ", e.Count))
			}
		}
		require.ElementsMatch(t, []string{"PortUnreachable port hidden 1", "PortExposed port open 1"}, warnings)
	})
}
