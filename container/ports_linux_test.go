package container_test

import (
	"io"
	"maps"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// testPorts dials a container before and after its adoption. On containerd it has its own network, without the portmap plugin.
func testPorts(t *testing.T, s *site) {
	listen, ports := "0.0.0.0:8080", map[string]int{"web": 8080}
	if s.image == "" {
		testenv.Need(t, "busybox", "busybox", "true")
		listen, ports = "127.0.0.1:$PORT", nil
	}
	s.start("")
	spec := outliving(s.script("echo hello >file; exec busybox httpd -f -p " + listen))
	spec.Container.Dir, spec.Container.Ports, spec.Needs.Ports = ".", ports, []agent.Port{{Name: "web"}}
	s.submit("j", spec)
	before := s.await("j", agent.UnitStatus.Available)
	s.requireServes("j")
	s.kill()
	s.start("")
	s.requireServes("j")
	require.Equal(t, before.Address("web"), s.status("j").Address("web"))
	require.EqualValues(t, 1, s.status("j").Starts)
}

// testListenAddresses probes and dials servers at each usual address. The probe gets a redirect to a page that is missing.
func testListenAddresses(t *testing.T, s *site) {
	hosts := map[string]string{"own": "$(hostname -i)", "all": "0.0.0.0", "local": "127.0.0.1"}
	port, spec := "80", s.script("")
	spec.Needs.Ports, spec.Container.Dir = []agent.Port{{Name: "web"}}, "."
	spec.Container.Readiness = container.Probe{Port: 80, Path: "/directory"}
	if s.image == "" {
		testenv.Need(t, "busybox", "busybox", "true")
		hosts = map[string]string{"own": "127.0.0.2", "local": "127.0.0.1", "local-name": "127.0.1.1"}
		port, spec.Container.Readiness.Port = "$PORT", webPort
	} else {
		spec.Container.Ports, spec.Container.User = map[string]int{"web": 80}, "1000:1000"
	}
	if l, err := net.Listen("tcp", "[::1]:0"); err == nil {
		require.NoError(t, l.Close())
		hosts["local6"] = "[::1]"
	}
	s.machine.(*realMachine).options.AdvertiseIP = "127.0.0.2"
	s.start("")
	want := map[string]bool{}
	for name, host := range hosts {
		spec.Container.Command = []string{"sh", "-c", "mkdir directory; echo hello >file; exec busybox httpd -f -p " + host + ":" + port}
		s.submit(name, spec)
		if strings.HasPrefix(name, "local") {
			want[name] = true
		}
	}
	for name := range hosts {
		s.await(name, agent.UnitStatus.Available)
		s.requireServes(name)
	}
	s.eventually(func() any {
		events, err := client.For(s.client(), kind.Event).List(t.Context())
		require.NoError(t, err)
		warned := map[string]bool{}
		for _, e := range events.Items {
			if e.Reason == "PortUnreachable" {
				warned[e.InvolvedObject.Name] = true
			}
		}
		if !maps.Equal(want, warned) {
			return warned
		}
		return nil
	})
}

// requireServes requests a file with "hello" from the port web of a unit.
func (s *site) requireServes(name string) {
	s.eventually(func() any {
		conn, err := s.jobs().Dial(s.t.Context(), "default", name, "web")
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		_, err = io.WriteString(conn, "GET /file HTTP/1.0\r\n\r\n")
		require.NoError(s.t, err)
		response, err := io.ReadAll(conn)
		require.NoError(s.t, err)
		require.Contains(s.t, string(response), "hello")
		return nil
	})
}
