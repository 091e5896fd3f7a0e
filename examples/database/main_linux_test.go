package main

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/internal/tests/supervisortest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/tests/testport"
	"github.com/keelson-dev/keelson/runtime/process"
)

const (
	asProgram = "DATABASE_TEST_MAIN"
	password  = "change-me"
	patience  = 3 * time.Minute
)

func TestMain(m *testing.M) {
	process.Main()
	if os.Getenv(asProgram) != "" {
		main()
	}
	os.Exit(m.Run())
}

// startShop runs the database of shop.yaml on the machines a, b and c, with its proxy.
func startShop(t *testing.T) *site {
	testenv.Long(t)
	if _, err := exec.LookPath("redis-server"); err != nil {
		t.Skip("needs redis-server")
	}
	s := newSite(t)
	for _, name := range []string{"a", "b", "c"} {
		s.startAgent(name)
	}
	manifest, err := filepath.Abs("shop.yaml")
	require.NoError(t, err)
	s.run("apply", "-f", manifest)
	s.run("rollout", "status", "database/shop")
	s.start(s.command("proxy", "shop", s.proxy))
	return s
}

func TestWritesSurviveUpgradesARolloutAndALostMachine(t *testing.T) {
	s := startShop(t)
	require.Regexp(t, `shop-0 +Running +true +[a-d] .* true +127\.0\.0\.1:\d+`, s.run("get", "members"))
	w := s.startWriter()

	t.Log("the agents are upgraded, and one crashes, without a restart of Redis")
	before := s.info("run_id")
	for name, signal := range map[string]syscall.Signal{"a": syscall.SIGTERM, "b": syscall.SIGTERM, "c": syscall.SIGKILL} {
		s.stopAgent(name, signal)
		w.awaitWrites()
		s.startAgent(name)
	}
	w.awaitWrites()
	require.Equal(t, "shop-0", s.awaitHealth().Name)
	require.Equal(t, before, s.info("run_id"))

	t.Log("clients still find the primary while only its agent is lost")
	machine := s.members()[0].Status.Agent
	s.stopAgent(machine, syscall.SIGKILL)
	require.Eventually(t, func() bool { return s.members()[0].Status.AgentLost }, patience, 50*time.Millisecond)
	require.True(t, isPrimary(s.members()[0]))
	w.awaitWrites()
	s.startAgent(machine)

	// The primary has the lowest index at first, and would go last anyway. After its handover, it has another.
	for _, megabytes := range []int{200, 300} {
		primary := s.awaitHealth()
		t.Logf("a change is rolled out, and %s goes last", primary.Name)
		s.change(func(spec *MemberSpec) { spec.MaxMemory, spec.GiveUpSeconds = fmt.Sprint(megabytes, "mb"), 1 })
		s.run("rollout", "status", "database/shop")
		require.NotEqual(t, primary.Name, s.awaitHealth().Name)
		last := slices.MaxFunc(s.members(), func(a, b *Member) int { return int(a.Status.Fence - b.Status.Fence) })
		require.Equal(t, primary.Name, last.Name)
		require.Equal(t, slices.Repeat([]string{strconv.Itoa(megabytes << 20)}, 3), s.info("maxmemory"))
		w.awaitWrites()
		w.requireKept(acknowledged)
	}
	require.NotContains(t, s.run("get", "events"), "BeforeStopFailed")

	t.Log("all servers are killed at once")
	primary := s.awaitHealth()
	s.killRedis("a", "b", "c")
	w.awaitWrites()
	require.Equal(t, primary.Name, s.awaitHealth().Name)
	w.requireKept(acknowledged)

	t.Log("the primary's machine is lost, and another replaces it")
	s.stopAgent(primary.Status.Agent, syscall.SIGKILL)
	s.killRedis(primary.Status.Agent)
	w.awaitWrites()
	s.startAgent("d")
	require.Eventually(t, func() bool { return s.members()[agent.Index(primary)].Status.Agent == "d" }, patience, 50*time.Millisecond)
	require.NotEqual(t, primary.Name, s.awaitHealth().Name)
	w.requireKept(replicated)
	require.Regexp(t, primary.Name+` +GivenUp`, s.run("data", "list"))
}

func TestEachMachineIsRetiredUnderWrites(t *testing.T) {
	s := startShop(t)
	w := s.startWriter()
	for old, spare := range map[string]string{"a": "d", "b": "e", "c": "f"} {
		s.startAgent(spare)
		require.Eventually(t, func() bool {
			machine, err := client.For(s.client, machines).Get(t.Context(), "", spare)
			return err == nil && agent.Ready(machine)
		}, patience, 50*time.Millisecond)
		dirs, err := filepath.Glob(filepath.Join(s.dir, old, "data", "*", "files"))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dirs[0], "from-"+old), nil, 0o600)) // replication would not restore it

		output := s.run("drain", old, "--move-data", "--timeout", patience.String())
		require.Contains(t, output, "moved to "+spare)
		require.NotContains(t, output, "Warning")
		s.stopAgent(old, syscall.SIGTERM)
		require.NotContains(t, s.run("delete", "machine", old), "lasting data")
		require.NoError(t, os.RemoveAll(filepath.Join(s.dir, old, "data")))

		markers, err := filepath.Glob(filepath.Join(s.dir, spare, "data", "*", "files", "from-"+old))
		require.NoError(t, err)
		require.Len(t, markers, 1)
		w.awaitWrites()
		w.requireKept(acknowledged)
	}
	require.NotContains(t, s.run("get", "events"), "BeforeStopFailed")
}

// site is a control plane and its agents, each a process.
type site struct {
	t      *testing.T
	dir    string
	proxy  string // its address
	join   []string
	agents map[string]*exec.Cmd
	client *https.Client
}

func newSite(t *testing.T) *site {
	s := &site{t: t, dir: t.TempDir(), proxy: testport.Reserve(t).String(), agents: map[string]*exec.Cmd{}}
	t.Cleanup(s.removeContainers)
	server := s.command("server", "--listen", "127.0.0.1:0", "--timeout", "10s")
	out, err := server.StdoutPipe()
	require.NoError(t, err)
	s.start(server)
	_, err = bufio.NewReader(out).ReadString('\n') // the server is ready
	require.NoError(t, err)
	flags, err := s.command("token", "create", "agent").Output()
	require.NoError(t, err)
	s.join = strings.Fields(string(flags))
	s.client, err = https.FromKubeconfig(filepath.Join(s.dir, "kubeconfig"))
	require.NoError(t, err)
	t.Cleanup(func() { s.client.Close() })
	return s
}

func (s *site) command(args ...string) *exec.Cmd {
	binary, err := os.Executable()
	require.NoError(s.t, err)
	cmd := exec.CommandContext(s.t.Context(), binary, args...)
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), asProgram+"=1", "KUBECONFIG="+filepath.Join(s.dir, "kubeconfig"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func (s *site) start(cmd *exec.Cmd) {
	var log strings.Builder
	cmd.Stderr = &log
	require.NoError(s.t, cmd.Start())
	s.t.Cleanup(func() {
		if _ = cmd.Wait(); s.t.Failed() { // it was killed
			s.t.Logf("%s:\n%s", cmd.Args[1:], &log)
		}
	})
}

func (s *site) run(args ...string) string {
	s.t.Helper()
	out, err := s.command(args...).CombinedOutput()
	require.NoError(s.t, err, "%s: %s", args, out)
	return string(out)
}

func (s *site) startAgent(name string) {
	s.agents[name] = s.command(append([]string{"agent", "--name", name, "--data-dir", name}, s.join...)...)
	s.start(s.agents[name])
}

func (s *site) stopAgent(name string, signal syscall.Signal) {
	require.NoError(s.t, s.agents[name].Process.Signal(signal))
	if err := s.agents[name].Wait(); signal == syscall.SIGTERM {
		require.NoError(s.t, err)
	}
}

// killRedis kills the processes that work in the lasting data of agents. INFO has a server's ID only in its own PID namespace.
func (s *site) killRedis(agents ...string) {
	links, err := filepath.Glob("/proc/[0-9]*/cwd")
	require.NoError(s.t, err)
	for _, name := range agents {
		dirs, err := filepath.Glob(filepath.Join(s.dir, name, "data", "*", "files"))
		require.NoError(s.t, err)
		require.Len(s.t, dirs, 1)
		data, err := os.Stat(dirs[0])
		require.NoError(s.t, err)
		killed := false
		for _, link := range links {
			if dir, err := os.Stat(link); err == nil && os.SameFile(dir, data) {
				pid, err := strconv.Atoi(filepath.Base(filepath.Dir(link)))
				require.NoError(s.t, err)
				killed = syscall.Kill(pid, syscall.SIGKILL) == nil || killed // a child that saves the data may have exited
			}
		}
		require.True(s.t, killed, "%s runs no server", name)
	}
}

// removeContainers stops the servers, which have outlived their agents.
func (s *site) removeContainers() {
	for name := range s.agents {
		supervisortest.RemoveSandboxes(s.t, filepath.Join(s.dir, name, "containers", "runtime"))
	}
}

func (s *site) change(change func(*MemberSpec)) {
	_, err := client.For(s.client, databases).Mutate(s.t.Context(), "default", "shop", func(db *agent.Set[MemberSpec]) error {
		change(&db.Spec.Template.Spec)
		db.Spec.MinReadySeconds = 1 // which shortens the proof
		return nil
	})
	require.NoError(s.t, err)
}

// members returns the members by index, or nil if the control plane does not respond.
func (s *site) members() []*Member {
	page, err := client.For(s.client, members).List(s.t.Context())
	if err != nil {
		return nil
	}
	return page.Items
}

func clientOf(m *Member) redis { return redis{m.Status.Address("redis"), password} }

// info returns a field of INFO for each member.
func (s *site) info(name string) (values []string) {
	for _, m := range s.members() {
		info, err := clientOf(m).do(s.t.Context(), "INFO")
		require.NoError(s.t, err)
		values = append(values, field(info, name))
	}
	return values
}

// awaitHealth returns the primary, once all members are available, and the others and the proxy follow it.
func (s *site) awaitHealth() (primary *Member) {
	s.t.Helper()
	require.EventuallyWithT(s.t, func(c *assert.CollectT) {
		all := s.members()
		require.Len(c, all, 3)
		for _, m := range all {
			require.True(c, m.Status.Available(), "%s: %+v", m.Name, m.Status)
		}
		all = slices.DeleteFunc(all, func(m *Member) bool { return !isPrimary(m) })
		require.Len(c, all, 1)
		replicas, err := redis{s.proxy, password}.do(s.t.Context(), "SET probe 1", "WAIT 2 1000")
		require.NoError(c, err)
		require.Equal(c, "2", replicas)
		primary = all[0]
	}, patience, 50*time.Millisecond)
	return primary
}

// durability is the guarantee that a client has received for a write.
type durability int

const (
	acknowledged durability = iota
	replicated              // WAIT has also reported a replica
)

// writer is a client that keeps adding numbers to a set on the primary. It waits for a replica after every other write.
type writer struct {
	*site
	mu      sync.Mutex
	written map[int]durability
}

func (s *site) startWriter() *writer {
	w := &writer{site: s, written: map[int]durability{}}
	var writing sync.WaitGroup
	s.t.Cleanup(writing.Wait)
	writing.Go(func() {
		var primary redis
		for n, tick := 0, time.Tick(10*time.Millisecond); s.t.Context().Err() == nil; n++ {
			if primary.address == "" || !w.write(primary, n) {
				if all := slices.DeleteFunc(s.members(), func(m *Member) bool { return !isPrimary(m) }); len(all) > 0 {
					ready := slices.IndexFunc(all, func(m *Member) bool { return m.Status.Available() })
					primary = clientOf(all[max(0, ready)])
				}
				time.Sleep(100 * time.Millisecond)
			}
			<-tick
		}
	})
	w.awaitWrites()
	return w
}

func (w *writer) write(primary redis, n int) bool {
	commands, level := []string{fmt.Sprint("SADD numbers ", n)}, durability(n%2)
	if level == replicated {
		commands = append(commands, "WAIT 1 1000")
	}
	if reply, err := primary.do(w.t.Context(), commands...); err != nil || reply == "0" {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.written[n] = level
	return true
}

// numbers returns those that have at least a durability.
func (w *writer) numbers(least durability) (numbers []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for n, level := range w.written {
		if level >= least {
			numbers = append(numbers, strconv.Itoa(n))
		}
	}
	return numbers
}

func (w *writer) awaitWrites() {
	w.t.Helper()
	want := len(w.numbers(acknowledged)) + 20
	require.Eventually(w.t, func() bool { return len(w.numbers(acknowledged)) >= want }, patience, 10*time.Millisecond)
}

// requireKept checks that each member has all writes of a durability.
func (w *writer) requireKept(least durability) {
	w.t.Helper()
	numbers := w.numbers(least)
	primary := w.awaitHealth()
	for batch := range slices.Chunk(numbers, 1000) {
		_, err := clientOf(primary).do(w.t.Context(), "SADD expected "+strings.Join(batch, " "))
		require.NoError(w.t, err)
	}
	w.awaitHealth()
	for _, m := range w.members() {
		kept, err := clientOf(m).do(w.t.Context(), "SINTERCARD 2 expected numbers")
		require.NoError(w.t, err)
		require.Equal(w.t, strconv.Itoa(len(numbers)), kept, "the writes that %s has", m.Name)
	}
	_, err := clientOf(primary).do(w.t.Context(), "DEL expected")
	require.NoError(w.t, err)
}
