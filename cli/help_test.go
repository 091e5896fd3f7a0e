package cli_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/tests/testport"
)

// helpSite is a cluster with the objects that the examples in the help refer to.
type helpSite struct {
	t      *testing.T
	values map[string]string // the substitute for an argument, such as an ID, an address or a path outside the test's directory
}

// exampleGroup holds the examples that begin with the same words, and their prerequisites.
type exampleGroup struct {
	words   string
	prepare func()
}

// TestExamplesInTheHelp runs every example of every command. A new one needs an entry in groups only if it changes what others need.
func TestExamplesInTheHelp(t *testing.T) {
	testenv.Long(t)
	root := cli.New(helpApp()).Root
	cli.Finalize(root)
	s := newHelpSite(t)
	groups := s.groups()
	examples := make([][]string, len(groups))
	for _, line := range examplesOf(root) {
		args, ours := strings.CutPrefix(line, "farm ")
		require.True(t, ours, line)
		at := 1 + slices.IndexFunc(groups[1:], func(g exampleGroup) bool { return strings.HasPrefix(args, g.words) })
		examples[at] = append(examples[at], args)
	}
	for i, g := range groups {
		require.NotEmpty(t, examples[i], "no example begins with %q", g.words)
		for _, line := range examples[i] {
			t.Log(line)
			if g.prepare != nil {
				g.prepare()
			}
			s.runExample(line)
		}
	}
}

func examplesOf(cmd *cobra.Command) (lines []string) {
	for line := range strings.Lines(cmd.Example) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	for _, sub := range cmd.Commands() {
		lines = append(lines, examplesOf(sub)...)
	}
	return lines
}

// helpApp has every command. A task's name decides what it needs and does.
func helpApp() cli.App {
	app := withPools()
	app.Config.Agents[0].Enroll = func(context.Context, agent.Enrollment) (agent.Decision, error) {
		return agent.Decision{Verdict: agent.Hold}, nil
	}
	app.Config.Agents[0].Runs[0] = agent.Units[*task]{Kind: tasks, Sets: pools.Kind(), Needs: func(t *task) (needs agent.Needs) {
		if t.Name == "shop" {
			needs.Ports = []agent.Port{{Name: "http", Private: true}, {Name: "metrics", Private: true}}
		}
		needs.Data.Keep = t.Name == "db-1"
		return needs
	}}
	app.Agent.Runners[0] = agent.Runner[*task]{
		Kind: tasks, Exec: func(context.Context, *agent.Task[*task], *agent.Exec) error { return nil },
		Run: func(ctx context.Context, t *agent.Task[*task]) error {
			if t.DataDir != "" { // an empty directory is removed when it is given up
				if err := os.WriteFile(filepath.Join(t.DataDir, "table"), nil, 0o600); err != nil {
					return err
				}
			}
			if fmt.Fprintln(t.Log, "started", t.Unit.Status.Starts); t.Unit.Name != "report" {
				<-ctx.Done()
			}
			return nil
		},
	}
	return app
}

const (
	helpTask = `{"apiVersion":"farm.example.com/v1","kind":"Task","metadata":{"name":%q,"labels":{"app":%[1]q}},"spec":{"cpus":1}}`
	helpPool = `{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: web},
  spec: {minReadySeconds: 1, template: {spec: {cpus: %d}}}}`
)

func newHelpSite(t *testing.T) *helpSite {
	s := &helpSite{t, map[string]string{"0.0.0.0:6443": "127.0.0.1:0", "/mnt/backups": t.TempDir(), "8080:http": "http"}}
	t.Chdir(t.TempDir())
	require.NoError(t, os.Mkdir("manifests", 0o700))
	for _, name := range []string{"web.yaml", "web.json", "manifests/web.yaml"} {
		require.NoError(t, os.WriteFile(name, fmt.Appendf(nil, helpTask, "web"), 0o600))
	}
	require.NoError(t, os.WriteFile("passphrase", []byte("correct horse"), 0o600))
	s.values["./secret"], s.values[":6443"] = write(t, controlplane.NewSecret()), testport.Reserve(t).String()
	s.values["https://a:6443,https://b:6443,https://c:6443"] = "https://" + s.values[":6443"]
	s.startCluster()
	s.start("", "agent --name rack-1 --data-dir rack-1 "+s.do("token create agent"))
	s.await("enrollment approve rack-1", "rack-1")
	s.start("{apiVersion: v1, kind: Namespace, metadata: {name: team}}", "apply -f -").succeeds(t)
	s.start(fmt.Sprintf(helpPool, 1), "apply -f -").succeeds(t)
	for _, namespace := range []string{"default", "team"} {
		for _, name := range []string{"web", "build", "shop", "report"} {
			s.start(fmt.Sprintf(helpTask, name), "apply -f - -n "+namespace).succeeds(t)
		}
		s.do("wait task web build shop --for=condition=Ready --timeout=-1s -n " + namespace)
	}
	s.do("restart build")
	s.do("rollout status web")
	return s
}

// startCluster starts a control plane, which the following commands use.
func (s *helpSite) startCluster() {
	p := s.start("", "server --listen 127.0.0.1:0 --data-dir "+s.t.TempDir()+" --backup-dir "+s.newDir("/mnt/backups"))
	s.t.Setenv("KUBECONFIG", p.await(s.t, `kubectl --kubeconfig (\S+) get boxes\n`))
}

// groups returns the groups in the order in which they run. The first has all other examples.
func (s *helpSite) groups() []exampleGroup {
	const dataID = "3f2a9c1b7d4e5f60718293a4-172"
	givenUp := func() { s.values[dataID] = s.await("data list", `(\S+) +rack-1 .*GivenUp`) }
	enroll := func() {
		s.start("", "agent --name rack-1 --data-dir "+s.t.TempDir()+" "+s.do("token create agent")).await(s.t, "enrollment approve")
	}
	var second *process
	return []exampleGroup{
		{},
		{"rollout undo", func() {
			s.start(fmt.Sprintf(helpPool, 2), "apply -f -").succeeds(s.t)
			s.await("rollout history web", `\n3 `)
		}},
		{"delete", func() { s.do("apply -f web.yaml") }},
		{"wait task/web --for=delete", nil},
		{"data give-up", func() {
			s.start(fmt.Sprintf(helpTask, "db-1"), "apply -f -").succeeds(s.t)
			s.await("logs db-1", "started")
		}},
		{"data adopt", func() {
			givenUp()
			s.await("logs db-1", "started 2")
		}},
		{"data remove", func() {
			s.do("wait task/db-1 --for=jsonpath={.status.starts}=3 --timeout=-1s")
			givenUp()
		}},
		{"data continue", nil},
		{"data export", nil},
		{"data import", nil},
		{"data move", func() {
			s.start("", "agent --name rack-2 --data-dir rack-2 "+s.do("token create agent"))
			s.await("enrollment approve rack-2", "rack-2")
			s.do("wait box/rack-2 --for=create --for=condition=Ready --timeout=-1s")
		}},
		{"data recover", func() {
			lost := s.start("", "agent --name rack-3 --data-dir rack-3 "+s.do("token create agent"))
			s.await("enrollment approve rack-3", "rack-3")
			s.do("wait box/rack-3 --for=create --for=condition=Ready --timeout=-1s")
			s.do("data move db-1 --to rack-3")
			lost.stop()
			require.NoError(s.t, os.CopyFS("rack-2/data/restored", os.DirFS("rack-3/data")))
			s.do("delete box rack-3")
		}},
		{"cordon", nil},
		{"drain", func() {
			s.do("delete pool/web task/db-1 --ignore-not-found")
			for _, left := range regexp.MustCompile(`(\S+) +rack-1 .*(GivenUp|Unowned)`).FindAllStringSubmatch(s.do("data list"), -1) {
				s.do("data remove --yes " + left[1])
			}
		}},
		{"uncordon", nil},
		{"backup verify", nil},
		{"backup restore", nil},
		{"backup delete", func() {
			var saved controlplane.StoredBackup
			require.NoError(s.t, json.Unmarshal([]byte(s.do("backup save -o json")), &saved))
			s.values["keelson-20260102T030405Z-5f0c2a9e41d7b368.backup"], s.values["5f0c2a9e41d7b368"] = saved.Name, saved.Cluster
		}},
		{"token revoke", func() { s.values["7fzq2k"], _, _ = strings.Cut(s.invite("agent"), ".") }},
		{"kubeconfig revoke", nil},
		{"certificate revoke", nil},
		{"agent", func() { s.invite("agent") }},

		{"certificate rotate-ca trust", s.startCluster},
		{"certificate rotate-ca issue", nil},
		{"certificate rotate-ca retire", func() {
			s.do("kubeconfig create admin --group system:masters --file admin.kubeconfig")
			s.t.Setenv("KUBECONFIG", "admin.kubeconfig")
		}},
		{"enrollment deny", func() {
			s.startCluster()
			enroll()
		}},
		{"enrollment approve", enroll},
		{"server", func() {
			s.invite("member")
			s.newDir("./data")
			s.newDir("/mnt/backups")
		}},
		{"member wait", func() {
			second = s.start("", "server --listen 127.0.0.1:0 --name two --data-dir "+s.newDir("./data")+" "+s.do("token create member"))
			second.await(s.t, "the API is at")
		}},
		{"member move-leader", nil},
		{"member verify", func() { second.stop() }},
		{"member remove", nil},
		{"member recover", nil},
	}
}

func (s *helpSite) newDir(placeholder string) string {
	s.values[placeholder] = s.t.TempDir()
	return s.values[placeholder]
}

// invite provides the values with which an example joins, and returns the token.
func (s *helpSite) invite(joiner string) string {
	flags := strings.Fields(s.do("token create " + joiner))
	value := func(name string) string { return flags[slices.Index(flags, name)+1] }
	s.values["https://10.0.0.1:6443"], s.values["sha256:..."] = value("--join"), value("--ca-hash")
	s.values["./token"] = write(s.t, value("--token"))
	return value("--token")
}

func (s *helpSite) start(stdin, line string) *process {
	return start(s.t, helpApp(), stdin, strings.Fields(line)...)
}

func (s *helpSite) do(line string) string { return s.start("", line).succeeds(s.t) }

// await repeats a command until its output matches a pattern, and returns the last group.
func (s *helpSite) await(line, pattern string) string {
	var found []string
	require.Eventually(s.t, func() bool {
		found = regexp.MustCompile(pattern).FindStringSubmatch(s.start("", line).wait().stdout.String())
		return found != nil
	}, patience, 50*time.Millisecond, line)
	return found[len(found)-1]
}

// runExample runs the first command of a line, and confirms its prompts. A command that runs until it is stopped only has to start.
func (s *helpSite) runExample(line string) {
	t, stdin := s.t, "y\n"
	line, _, _ = strings.Cut(line, " && ")
	line, file, redirected := strings.Cut(line, " < ")
	if redirected {
		stdin = read(t, file)
	}
	args := regexp.MustCompile(`('[^']*'|"[^"]*"|\S)+`).FindAllString(line, -1)
	for i, arg := range args {
		if args[i] = s.values[arg]; args[i] == "" {
			require.NotRegexp(t, `(^|=)[/~]|://|\d+\.\d+\.\d+|^\d+:`, arg, "add a stand-in for this path or address to helpSite.values")
			args[i] = regexp.MustCompile(`'([^']*)'|"([^"]*)"`).ReplaceAllString(arg, "$1$2")
		}
	}
	switch p := start(t, helpApp(), stdin, args...); {
	case args[0] == "server":
		p.await(t, "the API is at")
	case args[0] == "agent":
		s.do(p.await(t, `enrollment approve [\w-]+`))
		p.await(t, "has joined")
	case regexp.MustCompile(`^port-forward|^get.* (-w|--watch)\b|^logs.* (-f|--follow)\b`).MatchString(line):
		require.Eventually(t, func() bool { return p.stdout.String() != "" }, patience, 5*time.Millisecond, "%s", &p.stderr)
		p.stop()
	case args[0] == "member": // it fails during an election
		for deadline := time.Now().Add(patience); p.wait().code == 1 && time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
			p = start(t, helpApp(), stdin, args...)
		}
		p.succeeds(t)
	default:
		p.succeeds(t)
	}
}
