package container_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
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
	s.requireServes("hello")
	s.kill()
	s.start("")
	s.requireServes("hello")
	require.Equal(t, before.Address("web"), s.status("j").Address("web"))
	require.EqualValues(t, 1, s.status("j").Starts)
}

// requireServes requests a file from the port web of the unit j.
func (s *site) requireServes(content string) {
	s.eventually(func() any {
		conn, err := s.jobs().Dial(s.t.Context(), "default", "j", "web")
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		_, err = io.WriteString(conn, "GET /file HTTP/1.0\r\n\r\n")
		require.NoError(s.t, err)
		response, err := io.ReadAll(conn)
		require.NoError(s.t, err)
		require.Contains(s.t, string(response), content)
		return nil
	})
}
