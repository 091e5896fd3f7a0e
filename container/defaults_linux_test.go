package container_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// inside returns the output of a script in a running unit.
func (s *site) inside(name, script string) string {
	s.t.Helper()
	var out strings.Builder
	err := s.jobs().Exec(s.t.Context(), "default", name, []string{"sh", "-c", "exec 2>&1; " + script}, client.Streams{Stdout: &out})
	require.NoError(s.t, err, out.String())
	return strings.TrimSpace(out.String())
}

func shell(script string, args ...any) error {
	if out, err := exec.Command("sh", "-ec", fmt.Sprintf(script, args...)).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func testStopSignal(t *testing.T, s *site) {
	spec := outliving(s.script(`for s in TERM QUIT USR1; do trap "sleep 0.2; echo got $s; exit" $s; done; trap '' HUP
		(trap 'echo child' USR1; echo ready; while :; do sleep 0.1; done) 2>/dev/null & wait`))
	fallback := "TERM"
	if s.image != "" {
		spec.Container.Image, fallback = "example.com/quits:1", "QUIT"
		socket := strings.TrimPrefix(os.Getenv("CONTAINER_RUNTIME_ENDPOINT"), "unix://")
		require.NoError(t, shell(`../.ci/busybox %q %s; cd %[1]q; sed -i 's/"Cmd"/"StopSignal": "SIGQUIT", &/' config.json
			tar -c manifest.json config.json layer.tar | ctr --address %[3]q --namespace k8s.io images import -`,
			t.TempDir(), spec.Container.Image, socket))
	}
	cases := []struct {
		name, signal, want string
		grace              int32
	}{{"default", "", "got " + fallback + "\n", 600}, {"own", "SIGUSR1", "got USR1\n", 600}, {"ignored", "SIGHUP", "", 1}}
	s.start("")
	for _, c := range cases {
		spec.Container.StopSignal, spec.Needs.Policy.GraceSeconds = c.signal, c.grace
		s.submit(c.name, spec)
		s.awaitLog(c.name, "ready")
	}
	s.kill()
	s.start("")
	for _, c := range cases {
		s.cancel(c.name)
		s.await(c.name, agent.UnitStatus.Ended)
		require.Equal(t, "ready\n"+c.want, s.awaitLog(c.name, ""))
	}
}

func testHostsAndSharedMemory(t *testing.T, s *site) {
	if s.image == "" {
		testenv.NeedMountNamespace(t)
	}
	s.start("")
	spec := s.script("sleep 1000")
	spec.Container.Hosts, spec.Container.SharedMemoryBytes = map[string]string{"db.example": "192.0.2.7"}, 2<<20
	if s.image != "" {
		spec.Container.User = "1000:1000"
	}
	s.submit("j", spec)
	s.await("j", agent.UnitStatus.Available)
	hosts := s.inside("j", "cat /etc/hosts")
	require.Contains(t, hosts, "192.0.2.7 db.example")
	machine, err := os.ReadFile("/etc/hosts")
	require.NoError(t, err)
	for line := range strings.Lines(string(machine)) {
		line, _, _ = strings.Cut(line, "#")
		require.Subset(t, strings.Fields(hosts), strings.Fields(line))
	}
	if s.image != "" {
		require.Regexp(t, `^10\.88\.0\.\d+$`, s.inside("j", "hostname -i"))
		require.Regexp(t, `noexec.*size=2048k`, s.inside("j", "touch /dev/shm/file && grep /dev/shm /proc/mounts"))
		s.submit("localhost", spec)
		s.await("localhost", agent.UnitStatus.Available)
		require.NotRegexp(t, `10\.88\.0\.\d+ localhost`, s.inside("localhost", "cat /etc/hosts"))
		return
	}
	spec.Container.SharedMemoryBytes = 1 << 60
	s.submit("large", spec)
	require.Contains(t, s.await("large", agent.UnitStatus.Ended).Message, "processes share the machine's")
}

// testHungProbe has a first process that reaps nothing, so it also finds zombies.
func testHungProbe(t *testing.T, s *site) {
	if s.image == "" {
		testenv.NeedMountNamespace(t) // it goes with the PID namespace
	}
	s.start("")
	for i, hang := range []string{"sh hang; true", "exec sh hang"} {
		name, spec := fmt.Sprint("j", i), s.script(`echo 'sleep 588 & echo $! >>pids; wait' >new; mv new hang; exec sleep 1000`)
		script := `[ -f hang ] || exit 1; [ "$(cat pids | wc -l)" -ge 2 ] && exit; ` + hang
		spec.Container.Dir = "."
		spec.Container.Startup = container.Probe{Command: []string{"sh", "-c", script}, Timeout: 2 * time.Second}
		s.submit(name, spec)
	}
	for _, name := range []string{"j0", "j1"} {
		require.EqualValues(t, 1, s.await(name, agent.UnitStatus.Available).Starts)
		s.eventually(func() any {
			if left := s.inside(name, `for pid in $(cat pids); do cat /proc/$pid/stat 2>/dev/null; done; true`); left != "" {
				return left
			}
			return nil
		})
	}
}

func TestHungRegistryOnContainerd(t *testing.T) {
	s := newRealSite(t, needContainerd(t))
	registry, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = registry.Close() }()
	s.machine.(*realMachine).options.PullTimeout = time.Second
	s.start("")
	s.submit("j", jobSpec{Container: container.Spec{Image: registry.Addr().String() + "/app:1"}})
	require.Contains(t, s.await("j", agent.UnitStatus.Ended).Message, "the pull has not finished within 1s")
}
