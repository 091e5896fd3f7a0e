package container_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/tests/testport"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/cri"
	"github.com/keelson-dev/keelson/runtime/process"
)

// agentVariable makes the test binary an agent, and holds its agentOptions.
const agentVariable = "KEELSON_TEST_CONTAINER_AGENT"

type agentOptions struct {
	Servers                                []string
	CAHash, Token, DataDir, Endpoint, Step string
	AdvertiseIP                            string
	PullTimeout                            time.Duration
}

func TestMain(m *testing.M) {
	process.Main()
	options := os.Getenv(agentVariable)
	if options == "" {
		os.Exit(m.Run())
	}
	if err := runAgent(options); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runAgent(encoded string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	var o agentOptions
	if err := json.Unmarshal([]byte(encoded), &o); err != nil {
		return err
	}
	host := &container.Host{Endpoint: o.Endpoint, PullTimeout: o.PullTimeout}
	if o.Step != "" {
		host = &container.Host{Open: func(ctx context.Context, dir string) (kruntime.Runtime, error) {
			rt, err := openReal(ctx, o.Endpoint, dir)
			return &dying{fullRuntime: rt, step: o.Step, die: func() { _ = syscall.Kill(os.Getpid(), syscall.SIGKILL) }}, err
		}}
	}
	cfg := agentConfig(host)
	runner := cfg.Runners[0].(agent.Runner[*job])
	prepare := runner.Prepare
	runner.Prepare = func(ctx context.Context, t *agent.Task[*job]) error {
		return errors.Join(prepareNginx(t.Unit), prepare(ctx, t))
	}
	cfg.Runners[0] = runner
	cfg.Servers, cfg.CAHash, cfg.Token, cfg.DataDir = o.Servers, o.CAHash, o.Token, o.DataDir
	cfg.AdvertiseIP = o.AdvertiseIP
	cfg.Logger, _ = zap.NewDevelopment(zap.AddStacktrace(zap.FatalLevel))
	a, err := agent.Join(ctx, cfg)
	if err != nil {
		return err
	}
	fmt.Println("joined")
	return errors.Join(a.Run(ctx), a.Close())
}

func openReal(ctx context.Context, endpoint, dir string) (fullRuntime, error) {
	if endpoint != "" {
		return cri.Dial(ctx, endpoint, cri.Config{})
	}
	return process.New(process.Config{Root: dir})
}

func TestSuiteOnProcesses(t *testing.T) { runReal(t, "") }

func TestSuiteOnContainerd(t *testing.T) { runReal(t, needContainerd(t)) }

func needContainerd(t *testing.T) string {
	endpoint := os.Getenv("CONTAINER_RUNTIME_ENDPOINT")
	if endpoint == "" {
		t.Skip("needs a containerd at CONTAINER_RUNTIME_ENDPOINT, and its network namespace")
	}
	return endpoint
}

func runReal(t *testing.T, endpoint string) {
	for _, c := range append(suite, realSuite...) {
		t.Run(c.name, func(t *testing.T) {
			if endpoint == "" && (strings.HasSuffix(c.name, "OutOfMemory") || c.name == "ProcessLimit") {
				testenv.NeedCgroups(t) // it can move this process
			} else {
				t.Parallel()
			}
			c.test(t, newRealSite(t, endpoint))
		})
	}
}

// realMachine runs its agent in a process of its own.
type realMachine struct {
	t       *testing.T
	options agentOptions
	cmd     *exec.Cmd // nil while no agent runs
	log     bytes.Buffer
}

func newRealSite(t *testing.T, endpoint string) *site {
	cfg := planeConfig()
	cfg.Listen = "127.0.0.1:0"
	cfg.Kinds[1] = withCaller(cfg.Kinds[1])
	plane, err := controlplane.New(cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- plane.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-stopped)
	})
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	m := &realMachine{t: t, options: agentOptions{DataDir: dir, Endpoint: endpoint}}
	m.options.Servers, err = plane.Servers(ctx)
	require.NoError(t, err)
	m.options.CAHash, err = plane.CAHash(ctx)
	require.NoError(t, err)
	m.options.Token, err = plane.AgentToken(ctx, machines.Kind(), time.Hour)
	require.NoError(t, err)
	t.Cleanup(m.cleanUp)
	s := &site{machine: m, t: t, client: plane.Client, plane: plane}
	if endpoint != "" {
		s.image = "example.com/busybox:1"
	}
	return s
}

func (m *realMachine) start(step string) {
	m.options.Step = step
	options, err := json.Marshal(m.options)
	require.NoError(m.t, err)
	self, err := os.Executable()
	require.NoError(m.t, err)
	m.cmd = exec.Command(self)
	m.cmd.Env, m.cmd.Stderr = append(os.Environ(), agentVariable+"="+string(options)), &m.log
	joined, err := m.cmd.StdoutPipe()
	require.NoError(m.t, err)
	require.NoError(m.t, m.cmd.Start())
	_, err = joined.Read(make([]byte, 10))
	require.NoError(m.t, err)
}

func (m *realMachine) wait() error {
	cmd := m.cmd
	m.cmd = nil
	defer time.AfterFunc(2*time.Minute, func() { _ = cmd.Process.Signal(syscall.SIGQUIT) }).Stop()
	return cmd.Wait()
}

func (m *realMachine) awaitDeath() { require.EqualError(m.t, m.wait(), "signal: killed") }

func (m *realMachine) kill() {
	require.NoError(m.t, m.cmd.Process.Kill())
	m.awaitDeath()
}

func (m *realMachine) stop() {
	require.NoError(m.t, m.cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(m.t, m.wait())
}

func (m *realMachine) runtimeDir() string {
	return filepath.Join(m.options.DataDir, "containers", "runtime")
}

func (m *realMachine) sandboxes() int {
	if m.options.Endpoint == "" { // the agent has locked the runtime
		entries, _ := os.ReadDir(filepath.Join(m.runtimeDir(), "pods"))
		return len(entries)
	}
	n := 0
	m.eachSandbox(func(kruntime.Runtime, string) { n++ })
	return n
}

func (m *realMachine) eachSandbox(visit func(rt kruntime.Runtime, id string)) {
	ctx := context.Background()
	rt, err := openReal(ctx, m.options.Endpoint, m.runtimeDir())
	require.NoError(m.t, err)
	defer func() { require.NoError(m.t, rt.Close(ctx)) }()
	owner := map[string]string{"container.keelson.dev/owner": filepath.Dir(m.runtimeDir())}
	all, err := rt.ListPodSandbox(ctx, &runtimeapi.PodSandboxFilter{LabelSelector: owner})
	require.NoError(m.t, err)
	for _, sandbox := range all {
		visit(rt, sandbox.Id)
	}
}

func (m *realMachine) cleanUp() {
	defer func() { // the stop may be what fails
		if m.t.Failed() {
			m.t.Logf("the agent's log:\n%s", m.log.String())
		}
	}()
	if m.cmd != nil {
		m.stop()
	}
	m.eachSandbox(func(rt kruntime.Runtime, id string) {
		require.NoError(m.t, errors.Join(rt.StopPodSandbox(context.Background(), id), rt.RemovePodSandbox(context.Background(), id)))
	})
}

// realSuite has the tests that need real processes.
var realSuite = []struct {
	name string
	test func(*testing.T, *site)
}{
	{"Files", testFiles},
	{"Tokens", testTokens},
	{"HandlerCall", testHandlerCall},
	{"Data", testData},
	{"DataOfAnotherUser", testDataOfAnotherUser},
	{"OwnerOfData", testOwnerOfData},
	{"LargeVariable", testLargeVariable},
	{"Terminal", testTerminal},
	{"NetworkProbes", testNetworkProbes},
	{"Ports", testPorts},
	{"StopSignal", testStopSignal},
	{"HostsAndSharedMemory", testHostsAndSharedMemory},
	{"HungProbe", testHungProbe},
	{"ListenAddresses", testListenAddresses},
	{"Rotation", testRotation},
	{"ProcessLimit", testProcessLimit},
	{"ChildOutOfMemory", testChildOutOfMemory},
}

func testChildOutOfMemory(t *testing.T, s *site) {
	const child = "(" + eatsMemory + "); "
	submit := func(name, script string) {
		spec := outliving(s.script(script))
		spec.Container.Limits.MemoryBytes = 32 << 20
		s.submit(name, spec)
	}
	s.start("")
	submit("brief", child+"sleep 1")
	require.Equal(t, agent.Succeeded, s.await("brief", agent.UnitStatus.Ended).Phase)
	s.awaitOOMEvents("brief", 1)

	submit("j", child+"sleep 1000")
	s.awaitOOMEvents("j", 1)
	s.awaitMetrics(`keelson_container_oom_events_total\{.*unit="j"\} 1\n`, true)
	s.awaitMetrics(`keelson_agent_oom_kills_total 2\n`, true)
	s.stop()
	s.start("")
	s.awaitMetrics(`keelson_container_oom_events_total\{.*unit="j"\} 0\n`, true)
	require.EqualValues(t, 1, s.await("j", agent.UnitStatus.Available).Starts)
	s.cancel("j")
	s.await("j", agent.UnitStatus.Ended)
	s.awaitMetrics(`keelson_agent_oom_kills_total 0\n`, true) // the first agent has reported it
	s.awaitNoSandboxes()
}

func testFiles(t *testing.T, s *site) {
	if s.image == "" {
		testenv.NeedMountNamespace(t)
	}
	s.start("")
	s.setLogin(map[string]string{"password": "correct horse"})
	spec := outliving(s.script(`echo "user $(id -u) has $(cat /secret/password)"; echo shared >file; cat /data/file
		until grep -q battery /secret/password; do sleep 0.05; done; echo "now $(cat /secret/password), not $PASSWORD"
		rmdir link; ln -s / link; exit 1`))
	spec.Needs.Secrets, spec.Needs.Policy.Restart = []string{"login"}, agent.OnFailure
	spec.Container.Dir, spec.Container.Mounts = ".", []container.Mount{{Path: "/data", ReadOnly: true}, {Path: "/escape", Dir: "link"}}
	spec.Container.Secrets = []container.Secret{
		{Name: "login", Path: "/secret"}, {Name: "login", Keys: map[string]string{"password": "PASSWORD"}},
	}
	uid := os.Geteuid()
	if uid == 0 {
		uid = 1234
	}
	spec.Container.User = fmt.Sprint(uid)
	s.submit("j", spec)
	s.awaitLog("j", "shared")
	s.kill()
	s.setLogin(map[string]string{"password": "battery staple"})
	s.start("")
	require.Equal(t, fmt.Sprintf("user %d has ***\nshared\nnow ***, not ***\n", uid), s.awaitLog("j", "now "))
	status := s.await("j", func(now agent.UnitStatus) bool { return now.Reason == "StartError" })
	require.Contains(t, status.Message, "link in the unit's directory is a file or a symbolic link")
}

func testLargeVariable(t *testing.T, s *site) {
	s.start("")
	size := 35 * os.Getpagesize()
	spec := s.script("true")
	spec.Container.Env = map[string]string{"SCRIPT": strings.Repeat("x", size)}
	s.submit("j", spec)
	want := fmt.Sprintf("variable SCRIPT has %d bytes, and the limit is %d", len("SCRIPT=")+size, 32*os.Getpagesize()-1)
	require.Contains(t, s.await("j", agent.UnitStatus.Ended).Message, want)
}

func testTerminal(t *testing.T, s *site) {
	s.start("")
	s.submit("j", s.script("sleep 1000"))
	s.await("j", agent.UnitStatus.Available)
	var out strings.Builder
	streams := client.Streams{Stdin: strings.NewReader("hello"), Stdout: &out}
	require.NoError(t, s.jobs().Exec(t.Context(), "default", "j", []string{"tr", "a-z", "A-Z"}, streams))
	require.Equal(t, "HELLO", out.String())

	sized := false
	size := func(ctx context.Context) (client.TerminalSize, error) {
		if sized {
			<-ctx.Done()
		}
		sized = true
		return client.TerminalSize{Width: 100, Height: 30}, ctx.Err()
	}
	input, open, err := os.Pipe()
	require.NoError(t, err)
	defer func() { require.NoError(t, errors.Join(input.Close(), open.Close())) }()
	command := []string{"sh", "-c", `until [ "$(stty size)" = "30 100" ]; do sleep 0.05; done; exit 5`}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err = s.jobs().ExecTTY(ctx, "default", "j", command, client.Streams{Stdin: input, Stdout: &out}, size)
	require.Equal(t, &client.ExitError{Code: 5}, err)
}

func testNetworkProbes(t *testing.T, s *site) {
	host, port := "0.0.0.0", 8080
	if s.image == "" {
		testenv.Need(t, "busybox", "busybox", "true")
		host, port = "127.0.0.1", int(testport.Reserve(t).Port())
	}
	s.start("")
	spec := s.script(fmt.Sprintf("touch ready; exec busybox httpd -f -p %s:%d", host, port))
	spec.Container.Dir = "."
	spec.Container.Startup = container.Probe{Port: port}
	spec.Container.Readiness = container.Probe{Port: port, Path: "/ready", Period: 50 * time.Millisecond}
	s.submit("j", spec)
	s.await("j", agent.UnitStatus.Available)
	require.NoError(t, s.jobs().Exec(t.Context(), "default", "j", []string{"rm", "ready"}, client.Streams{}))
	s.await("j", func(now agent.UnitStatus) bool { return !now.Ready })
	require.NoError(t, s.jobs().Exec(t.Context(), "default", "j", []string{"touch", "ready"}, client.Streams{}))
	require.EqualValues(t, 1, s.await("j", agent.UnitStatus.Available).Starts)
	if s.image == "" {
		spec.Container.Command = []string{"sleep", "1000"}
		s.submit("impostor", spec)
		require.Contains(t, s.await("impostor", agent.UnitStatus.Ended).Message, "another process on the machine listens")
	}
}

// testRotation kills the agent in the middle of replacing the runtime's log.
func testRotation(t *testing.T, s *site) {
	const lines = 150_000
	var want strings.Builder
	for i := range lines {
		fmt.Fprintln(&want, i+1)
	}
	for i, step := range []string{"before ReopenContainerLog", "after ReopenContainerLog"} {
		s.start(step)
		name := fmt.Sprint("j", i)
		// It keeps running, because containerd 1.6 can drop output that it has not read when a container exits.
		spec := outliving(s.script(fmt.Sprintf("seq %d; sleep 1000", lines)))
		s.submit(name, spec)
		s.awaitDeath()
		s.start("")
		s.awaitLog(name, fmt.Sprintln(lines))
		s.cancel(name)
		s.await(name, agent.UnitStatus.Ended)
		log := s.awaitLog(name, "")
		for i, line := range strings.Fields(log) {
			if line != strconv.Itoa(i+1) {
				t.Fatalf("killed %s: line %d is %q", step, i+1, line)
			}
		}
		require.True(t, want.String() == log, "killed %s: the log has %d bytes, want %d", step, len(log), want.Len())
		s.stop()
	}
}

func testProcessLimit(t *testing.T, s *site) {
	s.start("")
	spec := s.script("for i in $(seq 40); do sleep 1000 & done; echo unlimited")
	spec.Container.Limits.Processes = 20
	s.submit("j", spec)
	require.Equal(t, agent.Failed, s.await("j", agent.UnitStatus.Ended).Phase)
	require.NotContains(t, s.awaitLog("j", "fork"), "unlimited")
}
