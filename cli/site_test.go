package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/controlplane"
)

// patience bounds every wait. A passing test never waits that long.
const patience = 2 * time.Minute

type (
	box      = kind.Object[struct{}, struct{}]
	task     = kind.Object[taskSpec, agent.UnitStatus]
	taskSpec struct {
		CPUs int64  `json:"cpus"`
		Box  string `json:"box,omitempty"`
	}
)

var (
	boxes = kind.Must(kind.Define[struct{}, struct{}]("farm.example.com/v1", "Box")).ClusterScoped()
	tasks = kind.Must(kind.Define[taskSpec, agent.UnitStatus]("farm.example.com/v1", "Task"))
)

// farm is the application under test. A task prints three lines and runs until it is stopped. exec echoes, and exits with 7.
func farm() cli.App {
	needs := func(t *task) agent.Needs {
		return agent.Needs{Resources: agent.Resources{"cpu": t.Spec.CPUs}, Agent: t.Spec.Box}
	}
	run := func(ctx context.Context, t *agent.Task[*task]) error {
		fmt.Fprint(t.Log, "one\ntwo\nthree\n")
		<-ctx.Done()
		return nil
	}
	exec := func(_ context.Context, _ *agent.Task[*task], e *agent.Exec) error {
		fmt.Fprintln(e.Stdout, e.Command)
		if _, err := io.Copy(e.Stdout, e.Stdin); err != nil {
			return err
		}
		return exitCode(7)
	}
	return cli.App{
		Name: "farm",
		Config: &controlplane.Config{
			Kinds: []*kind.Kind{boxes.Kind(), tasks.Kind()},
			Agents: []controlplane.Agents{{
				Kind:  boxes.Kind(),
				Offer: agent.Offers(func(*box) agent.Offer { return agent.Offer{Resources: agent.Resources{"cpu": 2}} }),
				Runs:  []agent.AnyUnits{agent.Units[*task]{Kind: tasks, Needs: needs}},
			}},
		},
		Agent: &agent.Config{
			Kind: boxes.Kind(), Object: boxes.New(), Runners: []agent.AnyRunner{agent.Runner[*task]{Kind: tasks, Run: run, Exec: exec}},
		},
	}
}

type exitCode int

func (e exitCode) Error() string { return fmt.Sprint("exit code ", int(e)) }
func (e exitCode) ExitCode() int { return int(e) }

// buffer is a bytes.Buffer for concurrent use.
type buffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// process is one execution of an application.
type process struct {
	stdout, stderr buffer
	cancel         func()
	exited         chan struct{}
	code           int
}

func start(t *testing.T, app cli.App, stdin string, args ...string) *process {
	return startTree(t, cli.New(app).Root, stdin, args...)
}

func startTree(t *testing.T, root *cobra.Command, stdin string, args ...string) *process {
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	p := &process{cancel: cancel, exited: make(chan struct{})}
	root.SetIn(strings.NewReader(stdin))
	root.SetOut(&p.stdout)
	root.SetErr(&p.stderr)
	go func() {
		defer close(p.exited)
		p.code = cmdline.Execute(ctx, root, args)
	}()
	t.Cleanup(func() { p.stop() })
	return p
}

func (p *process) wait() *process {
	<-p.exited
	return p
}

func (p *process) stop() *process {
	p.cancel()
	return p.wait()
}

// await waits until standard error matches a pattern, and returns the last group.
func (p *process) await(t *testing.T, pattern string) string {
	t.Helper()
	var found []string
	require.Eventually(t, func() bool {
		select {
		case <-p.exited:
			return true
		default:
			return regexp.MustCompile(pattern).MatchString(p.stderr.String())
		}
	}, patience, 5*time.Millisecond)
	found = regexp.MustCompile(pattern).FindStringSubmatch(p.stderr.String())
	require.NotNil(t, found, "want %s in: %s", pattern, &p.stderr)
	return found[len(found)-1]
}

// succeeds waits for the exit code 0, and returns standard output.
func (p *process) succeeds(t *testing.T) string {
	t.Helper()
	require.Zero(t, p.wait().code, "%s%s", &p.stdout, &p.stderr)
	return p.stdout.String()
}

func (p *process) fails(t *testing.T, code int, message string) {
	t.Helper()
	require.Equal(t, code, p.wait().code, "%s%s", &p.stdout, &p.stderr)
	require.Contains(t, p.stderr.String(), message)
}

func run(t *testing.T, line string) *process { return start(t, farm(), "", strings.Fields(line)...) }

// user runs remote commands with a kubeconfig.
type user struct {
	t          *testing.T
	kubeconfig string
}

func (u user) run(format string, args ...any) *process {
	return run(u.t, fmt.Sprintf(format, args...)+" --kubeconfig "+u.kubeconfig)
}

func (u user) do(format string, args ...any) string {
	u.t.Helper()
	return u.run(format, args...).succeeds(u.t)
}

func (u user) decode(line string, into any) {
	u.t.Helper()
	require.NoError(u.t, json.Unmarshal([]byte(u.do("%s -o json", line)), into))
}

// until repeats a command until its output contains a text.
func (u user) until(line, text string) {
	u.t.Helper()
	require.EventuallyWithT(u.t, func(c *assert.CollectT) {
		p := u.run("%s", line).wait()
		require.Contains(c, p.stdout.String()+p.stderr.String(), text)
	}, patience, 50*time.Millisecond)
}

func (u user) client() client.Client {
	c, err := https.FromKubeconfig(u.kubeconfig)
	require.NoError(u.t, err)
	u.t.Cleanup(func() { _ = c.Close() })
	return c
}

// newUser creates a kubeconfig.
func (u user) newUser(name string) user {
	other := user{u.t, filepath.Join(u.t.TempDir(), "kubeconfig")}
	u.do("kubeconfig create %s --file %s", name, other.kubeconfig)
	return other
}

func (u user) apply(manifest string) {
	u.t.Helper()
	kinds, err := kind.NewSet(tasks.Kind(), kind.ClusterRole.Kind(), kind.ClusterRoleBinding.Kind(), kind.ConfigMap.Kind())
	require.NoError(u.t, err)
	_, err = client.Apply(u.t.Context(), u.client(), kinds, []byte(manifest))
	require.NoError(u.t, err)
}

// server is a control plane, and its administrator.
type server struct {
	*process
	user
	dir, address string
}

func startServer(t *testing.T, dir, flags string) *server {
	t.Helper()
	s := &server{process: run(t, "server --listen 127.0.0.1:0 --data-dir "+dir+" "+flags), dir: dir}
	s.address = s.await(t, `the API is at https://(\S+)`)
	s.user = user{t, s.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	return s
}

func write(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func read(t *testing.T, path string) string {
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(data)
}
