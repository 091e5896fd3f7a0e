package container_test

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// These tests run the distribution's servers as processes, without a shell. Each is stopped while a client is connected.

// serverSite returns a running site, and a spec whose working directory the test can read. Only a clean stop ends within its grace period.
func serverSite(t *testing.T, program string) (*site, jobSpec) {
	testenv.Long(t)
	path, err := exec.LookPath(program)
	if err != nil {
		t.Skipf("needs %s: %v", program, err)
	}
	t.Parallel()
	dir, err := os.MkdirTemp("", "server") // unlike t.TempDir, another user can reach it
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	spec := jobSpec{Container: container.Spec{Command: []string{path}, Dir: dir, Readiness: container.Probe{Port: webPort}}}
	spec.Needs.Ports, spec.Needs.Policy.GraceSeconds = []agent.Port{{Name: "web"}}, 600
	if os.Geteuid() == 0 {
		spec.Container.User = "65534:65534"
		require.NoError(t, os.Chown(dir, 65534, 65534))
	}
	s := newRealSite(t, "")
	s.start("")
	return s, spec
}

// converse dials the unit j, sends a request, and reads until the response has a text. The connection stays open.
func (s *site) converse(request, want string) {
	s.await("j", agent.UnitStatus.Available)
	conn, err := s.jobs().Dial(s.t.Context(), "default", "j", "web")
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = conn.Close() })
	require.NoError(s.t, conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err = io.WriteString(conn, request)
	require.NoError(s.t, err)
	for r, response := bufio.NewReader(conn), ""; !strings.Contains(response, want); {
		b, err := r.ReadByte()
		require.NoError(s.t, err, "%q", response)
		response += string(rune(b))
	}
}

func (s *site) stopServer() (log string) {
	s.cancel("j")
	require.EqualValues(s.t, 1, s.await("j", agent.UnitStatus.Ended).Starts)
	s.awaitNoSandboxes()
	return s.awaitLog("j", "")
}

func TestPostgres(t *testing.T) {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	s, spec := serverSite(t, append(found, "postgres")[0])
	bin := filepath.Dir(spec.Container.Command[0])
	initdb := spec
	initdb.Container.Command = []string{bin + "/initdb", "--no-sync", "--no-locale", "--auth=trust", "--username=postgres", "data"}
	s.submit("initdb", initdb)
	require.Equal(t, agent.Succeeded, s.await("initdb", agent.UnitStatus.Ended).Phase, s.awaitLog("initdb", ""))

	spec.Container.Args = []string{"-D", "data", "-p", "$PORT", "-k", spec.Container.Dir}
	spec.Container.StopSignal = "SIGINT" // after SIGTERM it waits for its clients
	spec.Container.Readiness = container.Probe{Command: []string{bin + "/pg_isready", "-h", "localhost", "-U", "postgres", "-p", "$PORT"}}
	s.submit("j", spec)
	message := func(body string) string {
		return string(binary.BigEndian.AppendUint32(nil, uint32(4+len(body)))) + body
	}
	s.converse(message("\x00\x03\x00\x00user\x00postgres\x00\x00")+"Q"+message("select 'answer ' || 6 * 7\x00"), "answer 42")
	require.Regexp(t, `(?s)received fast shutdown request.*database system is shut down`, s.stopServer())
	require.NoFileExists(t, filepath.Join(spec.Container.Dir, "data", "postmaster.pid"))
}

func TestRedis(t *testing.T) {
	s, spec := serverSite(t, "redis-server")
	spec.Container.Args = []string{"--bind", "127.0.0.1", "--port", "$PORT"}
	s.submit("j", spec)
	s.converse("SET greeting hello\r\nGET greeting\r\n", "hello")
	require.Contains(t, s.stopServer(), "ready to exit")
	saved, err := os.ReadFile(filepath.Join(spec.Container.Dir, "dump.rdb"))
	require.NoError(t, err)
	require.Contains(t, string(saved), "hello")
}

// prepareNginx writes the configuration of a unit that runs nginx, which takes its port from nowhere else.
func prepareNginx(j *job) error {
	if !strings.HasSuffix(strings.Join(j.Spec.Container.Command, " "), "/nginx") {
		return nil
	}
	host, _, _ := net.SplitHostPort(j.Status.Address("web"))
	config := fmt.Appendf(nil, `daemon off; pid nginx.pid; error_log stderr notice; worker_processes 2; events {}
		http {
			access_log /dev/stdout;
			client_body_temp_path tmp; fastcgi_temp_path tmp; proxy_temp_path tmp; scgi_temp_path tmp; uwsgi_temp_path tmp;
			server { listen %s; location / { return 301 https://%s:$server_port/; } location /file { return 200 hello; } }
		}`, j.Status.Address("web"), host)
	return os.WriteFile(filepath.Join(j.Spec.Container.Dir, "nginx.conf"), config, 0o644)
}

func TestNginx(t *testing.T) {
	s, spec := serverSite(t, "nginx")
	spec.Container.Args = []string{"-p", spec.Container.Dir, "-c", "nginx.conf"}
	spec.Container.StopSignal, spec.Container.Readiness.Path = "SIGQUIT", "/"
	s.submit("j", spec)
	s.converse("GET /file HTTP/1.1\r\nHost: j\r\n\r\n", "hello")
	log := s.stopServer()
	require.Contains(t, log, `"GET /file HTTP/1.1" 200`)
	require.Equal(t, 1, strings.Count(log, "(SIGQUIT) received"), log)
	require.Equal(t, 2, strings.Count(log, "exited with code 0"), log)
	require.NoFileExists(t, filepath.Join(spec.Container.Dir, "nginx.pid"))
}
