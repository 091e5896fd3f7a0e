package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/fields"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
)

const (
	asProgram = "GAMESERVERS_TEST_MAIN"
	patience  = 3 * time.Minute
)

func TestMain(m *testing.M) {
	isGame := len(os.Args) > 1 && os.Args[1] == "game" // a unit does not inherit the variable
	if isGame || os.Getenv(asProgram) != "" {
		main()
	}
	os.Exit(m.Run())
}

// site is a control plane and its hosts, each a process.
type site struct {
	t      *testing.T
	dir    string
	join   []string
	hosts  int
	client *https.Client
}

func newSite(t *testing.T) *site {
	s := &site{t: t, dir: t.TempDir()}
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

func (s *site) fails(message string, args ...string) {
	s.t.Helper()
	out, err := s.command(args...).CombinedOutput()
	require.Error(s.t, err, "%s: %s", args, out)
	require.Contains(s.t, string(out), message)
}

func (s *site) addHost(name string) *os.Process {
	s.hosts++
	ip := fmt.Sprint("127.0.0.", s.hosts) // so that no server gets the address of one that was lost
	cmd := s.command(append([]string{"agent", "--name", name, "--data-dir", name, "--ip", ip, "--slots", "4"}, s.join...)...)
	s.start(cmd)
	return cmd.Process
}

// await waits until the fleet's rollout has a state.
func (s *site) await(reason string) {
	s.t.Helper()
	require.EventuallyWithT(s.t, func(c *assert.CollectT) {
		f, err := client.For(s.client, fleets).Get(s.t.Context(), "default", "duel")
		require.NoError(c, err)
		progressing := meta.FindStatusCondition(f.Status.Conditions, "Progressing")
		require.NotNil(c, progressing)
		require.True(c, progressing.Reason == reason && progressing.ObservedGeneration == f.Generation, "%+v", progressing)
	}, patience, 50*time.Millisecond)
}

// ledger is what all stored versions of the servers show.
type ledger struct {
	mu      sync.Mutex
	servers map[string]*Server // the latest version, also of those that are gone
}

// follow checks every change of a server until ctx is canceled.
func (l *ledger) follow(ctx context.Context, t *testing.T, watcher client.Watcher) {
	defer watcher.Close()
	for {
		event, err := watcher.Next(ctx)
		if err != nil {
			assert.Error(t, ctx.Err(), "the watch has ended: %v", err)
			return
		}
		now, ok := event.Object.(*Server)
		if !ok || event.Type == client.Bookmark {
			continue
		}
		l.mu.Lock()
		if old := l.servers[now.Name]; old != nil && old.Spec.Match != "" {
			assert.Equal(t, old.Spec.Match, now.Spec.Match, "%s was allocated twice", now.Name)
			assert.Equal(t, agent.Stay, now.Status.Policy.OnLost, now.Name)
			deleted := now.DeletionTimestamp != nil || event.Type == client.Deleted
			assert.False(t, deleted && !old.Status.Ended(), "%s was deleted during the match %s", now.Name, now.Spec.Match)
		}
		l.servers[now.Name] = now
		l.mu.Unlock()
	}
}

func (l *ledger) server(name string) *Server {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.servers[name]
}

func TestMatchesSurviveARolloutAndTheLossOfAHost(t *testing.T) {
	s := newSite(t)
	ctx, cancel := context.WithCancel(t.Context())
	var following sync.WaitGroup
	defer following.Wait()
	defer cancel()
	watcher, err := client.For(s.client, servers).Watch(ctx)
	require.NoError(t, err)
	history := &ledger{servers: map[string]*Server{}}
	following.Go(func() { history.follow(ctx, t, watcher) })

	// The first match lasts throughout, on the host a. The host b will be lost.
	s.addHost("a")
	manifest, err := os.ReadFile("fleet.yaml")
	require.NoError(t, err)
	fleet := fleets.New()
	require.NoError(t, yaml.UnmarshalStrict(manifest, fleet))
	fleet.Namespace, fleet.Spec.Replicas = "default", new(int32(1))
	_, err = client.For(s.client, fleets).Create(ctx, fleet)
	require.NoError(t, err)
	s.await("RolloutComplete")
	final := strings.TrimSpace(s.run("allocate", "duel", "final"))
	_, err = allocate(ctx, s.client, "duel", "other", 0)
	require.ErrorIs(t, err, agent.ErrNoFreeUnit)
	doomed := s.addHost("b")
	require.NoError(t, client.For(s.client, fleets).Scale(ctx, "default", "duel", 6))
	s.await("RolloutComplete")
	require.Equal(t, final, strings.TrimSpace(s.run("allocate", "duel", "final", "--wait", "10s")), "a match got a second server")
	s.addHost("c")
	s.addHost("d")

	crowd := &crowd{site: s}
	stop := crowd.play(8)
	defer stop()
	crowd.awaitMatches(3)
	_, err = client.For(s.client, fleets).Mutate(ctx, "default", "duel", func(f *agent.Set[ServerSpec]) error {
		f.Spec.Template.Spec.Version = "v2"
		return nil
	})
	require.NoError(t, err)
	require.Eventually(t, func() bool { // an earlier loss of the host would count against the new version
		f, err := client.For(s.client, fleets).Get(ctx, "default", "duel")
		return err == nil && f.Status.Revision == 2 && (f.Status.Progress == nil || f.Status.Progress.AvailableReplicas > 0)
	}, patience, 50*time.Millisecond)
	require.NoError(t, doomed.Kill())
	require.Eventually(t, func() bool {
		b, err := client.For(s.client, hosts).Get(ctx, "", "b")
		return err == nil && !agent.Ready(b)
	}, patience, 50*time.Millisecond)
	require.NoError(t, client.For(s.client, hosts).Delete(ctx, "", "b")) // its matches would wait for it
	crowd.awaitMatches(3)
	stop()
	s.await("WaitingForBusyUnits")
	for server, err := range crowd.failures.Range {
		require.Equal(t, "b", history.server(server.(string)).Status.Agent, "a match was interrupted: %v", err)
	}

	t.Log("the drain of a host waits for its match")
	drain := s.command("drain", "a", "--timeout", patience.String())
	progress, err := drain.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, drain.Start())
	for lines := bufio.NewScanner(progress); !strings.Contains(lines.Text(), "(busy)"); {
		require.True(t, lines.Scan(), "drain does not report the busy server")
	}
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		page, err := client.For(s.client, servers).List(ctx, client.Fields(fields.OneTermEqualSelector("status.agent", "a")))
		require.NoError(c, err)
		require.Len(c, page.Items, 1)
	}, patience, 50*time.Millisecond)
	version, err := crowd.send(final, "quit")
	require.NoError(t, err)
	require.Equal(t, "v1", version)
	require.NoError(t, drain.Wait())
	s.run("rollout", "status", "fleet/duel")
	require.Equal(t, "v2", crowd.versionOfNextMatch())

	t.Log("undo takes effect when the fleet is resumed")
	s.fails("it has no revision 7, only [1 2]", "rollout", "undo", "duel", "--to-revision", "7")
	s.run("rollout", "pause", "duel")
	require.Contains(t, s.run("rollout", "undo", "duel"), "has the template of revision 1")
	s.await("Paused")
	require.Regexp(t, `\n2 .* Complete +stable +<none>\n3 .* current +<none>\n`, s.run("rollout", "history", "duel"))
	_, err = client.For(s.client, fleets).Mutate(ctx, "default", "duel", func(f *agent.Set[ServerSpec]) error {
		f.Spec.MinReadySeconds = 1 // which shortens the proof
		return nil
	})
	require.NoError(t, err)
	s.run("rollout", "resume", "duel")
	s.run("rollout", "status", "duel")
	require.Equal(t, "v1", crowd.versionOfNextMatch())

	t.Log("a version that cannot be started exceeds the deadline")
	_, err = client.For(s.client, fleets).Mutate(ctx, "default", "duel", func(f *agent.Set[ServerSpec]) error {
		f.Spec.Template.Spec.Version, f.Spec.MinReadySeconds, f.Spec.ProgressDeadlineSeconds = "\x00", 0, 1
		return nil
	})
	require.NoError(t, err)
	s.fails("has exceeded its progress deadline", "rollout", "status", "duel")
	require.Equal(t, "v1", crowd.versionOfNextMatch())
}

// crowd is players who start one match after the other.
type crowd struct {
	*site
	started, finished atomic.Int64
	taken             sync.Map // the names of matches, by server
	failures          sync.Map // errors, by server
}

// play starts clients, which finish their matches when stop is called.
func (c *crowd) play(clients int) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var playing sync.WaitGroup
	for range clients {
		playing.Go(func() {
			for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
				if _, err := c.playMatch(); !errors.Is(err, agent.ErrNoFreeUnit) && !assert.NoError(c.t, err) {
					return
				}
			}
		})
	}
	return func() {
		cancel()
		playing.Wait()
	}
}

// playMatch returns the version of the server that it has played on.
func (c *crowd) playMatch() (version string, err error) {
	match, err := allocate(c.t.Context(), c.client, "duel", fmt.Sprint("match-", c.started.Add(1)), 0)
	if err != nil {
		return "", err
	}
	if other, taken := c.taken.LoadOrStore(match.Spec.Server, match.Name); taken {
		return "", fmt.Errorf("%s and %s both got %s", other, match.Name, match.Spec.Server)
	}
	for _, message := range append(slices.Repeat([]string{"move"}, 50), "quit") {
		if version, err = c.send(match.Spec.Address, message); err != nil {
			c.failures.Store(match.Spec.Server, err)
			return "", nil
		}
	}
	c.finished.Add(1)
	return version, nil
}

func (c *crowd) send(address, message string) (string, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	return send(ctx, address, message)
}

func (c *crowd) awaitMatches(more int64) {
	c.t.Helper()
	want := c.finished.Load() + more
	require.Eventually(c.t, func() bool { return c.finished.Load() >= want }, patience, 10*time.Millisecond)
}

func (c *crowd) versionOfNextMatch() string {
	version, err := c.playMatch()
	require.NoError(c.t, err)
	return version
}
