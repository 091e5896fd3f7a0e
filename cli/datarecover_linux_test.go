package cli_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

const (
	homes  = 50
	backUp = "mkdir -pm 700 data && cd data &&\n" +
		`  if ls | grep -qvx restored; then restic backup --host $NAME --exclude "$PWD/restored" .; fi`
	forget     = "restic forget --keep-within 14d --prune"
	restoreAll = "restic restore $SNAPSHOT --target $DATA_DIR/data/restored"
)

// homeSite has tasks that keep appending numbered lines with their name to the file "journal". It runs the commands of docs/data.md.
type homeSite struct {
	user
	app     cli.App
	scratch string // has the repository, and the agents' data directories
	writes  atomic.Int64

	snapshot string // see chooseSnapshot
}

func newHomeSite(t *testing.T) *homeSite {
	s := &homeSite{app: farm(), scratch: t.TempDir()}
	s.app.Config.Agents[0].Runs[0] = agent.Units[*task]{Kind: tasks, Needs: func(t *task) agent.Needs {
		return agent.Needs{Data: agent.Data{Keep: true}, Suspended: t.Labels["suspended"] == "true"}
	}}
	server := start(t, s.app, "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	s.user = user{t, server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}
	return s
}

func (s *homeSite) startAgent(name string) *process {
	app := farm()
	app.Agent.Runners[0] = agent.Runner[*task]{Kind: tasks, Run: s.keepJournal}
	line := fmt.Sprintf("agent --name %s --data-dir %s %s", name, filepath.Join(s.scratch, name), s.do("token create agent"))
	p := start(s.t, app, "", strings.Fields(line)...)
	s.until("get box "+name, " true ")
	return p
}

func (s *homeSite) recoverOnB(flags string) *process {
	return start(s.t, s.app, "", strings.Fields("data recover b --kubeconfig "+s.kubeconfig+" "+flags)...)
}

func (s *homeSite) keepJournal(ctx context.Context, t *agent.Task[*task]) error {
	path := filepath.Join(t.DataDir, "journal")
	found, _ := os.ReadFile(path) // the first start finds none
	journal, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer journal.Close()
	fmt.Fprintln(t.Log, "found", strings.Count(string(found), "\n"), "lines")
	for n := strings.Count(string(found), "\n"); ; n++ {
		if _, err := fmt.Fprintln(journal, t.Unit.Name, n, t.Unit.Status.Agent); err != nil {
			return err
		}
		s.writes.Add(1)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// onMachine runs the command of the guide that has a text, with the data directory of an agent, and returns its output.
func (s *homeSite) onMachine(name, text string, env ...string) string {
	guide, err := os.ReadFile("../docs/data.md")
	require.NoError(s.t, err)
	command := regexp.MustCompile(`(?m)^(cd .* && )?` + regexp.QuoteMeta(text) + `( +#.*)?$`).Find(guide)
	require.NotNil(s.t, command, "the guide lacks %q", text)
	cmd := exec.CommandContext(s.t.Context(), "sh", "-ec", string(command))
	cmd.Env = append(env, "PATH="+os.Getenv("PATH"), "DATA_DIR="+filepath.Join(s.scratch, name), "RESTIC_PASSWORD=secret",
		"RESTIC_REPOSITORY="+filepath.Join(s.scratch, "repository"), "RESTIC_CACHE_DIR="+filepath.Join(s.scratch, "cache"),
		"TMPDIR="+s.scratch, "SNAPSHOT="+s.snapshot)
	output, err := cmd.CombinedOutput()
	require.NoError(s.t, err, "%s", output)
	return string(output)
}

// chooseSnapshot lists the snapshots of the name a, of which there must be a certain number, and chooses the first.
func (s *homeSite) chooseSnapshot(want int) {
	ids := regexp.MustCompile(`(?m)^[0-9a-f]{8}\b`).FindAllString(s.onMachine("b", "restic snapshots --host a"), -1)
	require.Len(s.t, ids, want)
	s.snapshot = ids[0]
}

// restoreOne follows the guide to restore one task's directory from the backup of a, and returns the IDs that it has found.
func (s *homeSite) restoreOne(agentName, unit string) (ids []string) {
	const find = `restic restore $SNAPSHOT --target . --include '/*/owner.json'` + "\n" + `grep -H "\"name\":\"$UNIT\"" */owner.json`
	found := s.onMachine(agentName, find, "UNIT="+unit)
	for _, line := range regexp.MustCompile(`(?m)^(\S+)/owner.json:`).FindAllStringSubmatch(found, -1) {
		s.onMachine(agentName, restoreAll+" --include /$ID", "ID="+line[1])
		ids = append(ids, line[1])
	}
	return ids
}

// awaitJournals returns the path of each task's journal, once all tasks have written on an agent, and have started that often.
func (s *homeSite) awaitJournals(agentName string, starts int32) (paths map[string]string) {
	units := client.For(s.client(), tasks)
	require.EventuallyWithT(s.t, func(t *assert.CollectT) {
		page, err := units.List(s.t.Context())
		require.NoError(t, err)
		for _, unit := range page.Items {
			require.True(t, unit.Status.Available() && unit.Status.Agent == agentName, "%s: %+v", unit.Name, unit.Status)
			require.Equal(t, starts, unit.Status.Starts, unit.Name)
		}
		paths = map[string]string{}
		owned := regexp.MustCompile(`(\S+) +` + agentName + ` +tasks default/(\S+) +Owned`)
		for _, row := range owned.FindAllStringSubmatch(s.do("data list"), -1) {
			paths[row[2]] = filepath.Join(s.scratch, agentName, "data", row[1], "files", "journal")
			journal, _ := os.ReadFile(paths[row[2]]) // it may not exist yet
			require.Contains(t, string(journal), " "+agentName+"\n")
		}
		require.Len(t, paths, homes)
	}, patience, 200*time.Millisecond)
	return paths
}

func TestResticBringsBackTheDirectoriesOfALostMachine(t *testing.T) {
	testenv.Long(t)
	testenv.Need(t, "restic", "restic", "version")
	t.Parallel()
	s := newHomeSite(t)
	a := s.startAgent("a")
	var manifests []string
	for i := range homes {
		manifests = append(manifests, fmt.Sprintf("{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: home-%d}}", i))
	}
	s.pipe(strings.Join(manifests, "\n---\n"), "apply").succeeds(t)
	originals, beforeBackup := s.awaitJournals("a", 1), map[string]string{}
	for name, path := range originals {
		beforeBackup[name] = readFile(t, path)
	}

	s.onMachine("a", "restic init")
	writes := s.writes.Load()
	s.onMachine("a", backUp, "NAME=a")
	require.Greater(t, s.writes.Load(), writes)
	s.awaitJournals("a", 1) // none has stopped
	s.chooseSnapshot(1)

	// One user's copy, while the original is in use.
	s.startAgent("b")
	s.recoverOnB("--yes").fails(t, 1, "there is nothing in "+filepath.Join(s.scratch, "b", "data", "restored"))
	s.restoreOne("b", "home-7")
	s.recoverOnB("--yes").fails(t, 1, "nothing was recovered")
	require.Regexp(t, ` b +tasks default/home-7 +Unowned`, s.do("data list"))

	// The machine is lost. That user returns first, and keeps the later writes when all others follow.
	a.stop()
	require.NoError(t, os.RemoveAll(filepath.Join(s.scratch, "a")))
	s.restoreOne("b", "home-7")
	s.until("data recover b", `run "delete box a" if it is lost`)
	s.do("delete box a")
	s.until("status", `if the data is lost, "data recover" brings back a backup`)
	s.recoverOnB("").fails(t, 1, "not confirmed")
	require.Regexp(t, `^recovered tasks default/home-7 on b; .*\n$`, s.recoverOnB("--yes").succeeds(t))
	s.onMachine("b", restoreAll)
	report := s.recoverOnB("--yes").succeeds(t)
	require.Equal(t, homes-1, strings.Count(report, "recovered "), report)
	require.Contains(t, report, "skipped a copy of tasks default/home-7: ")

	for name, path := range s.awaitJournals("b", 2) {
		journal := readFile(t, path)
		require.True(t, strings.HasPrefix(journal, beforeBackup[name]), name)
		lines := strings.Split(journal, "\n")
		for n, line := range lines[:len(lines)-1] {
			require.Regexp(t, fmt.Sprintf("^%s %d [ab]$", name, n), line)
		}
	}

	// Only the two copies that were skipped remain, and then nothing is wrong any more.
	var unowned []string
	for _, row := range regexp.MustCompile(`(\S+) +b +\S+ \S+ +Unowned`).FindAllStringSubmatch(s.do("data list"), -1) {
		unowned = append(unowned, row[1])
	}
	require.Len(t, unowned, 2)
	s.run("data remove %s ../x --yes", unowned[0]).fails(t, 1, "no directory has the ID")
	require.Equal(t, 2, strings.Count(s.do("data remove %s --yes", strings.Join(unowned, " ")), "ordered b to remove"))
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		require.NotContains(t, s.run("status").wait().stdout.String(), "data that nothing owns")
	}, patience, 200*time.Millisecond)
}

func TestResticRestoresOneDirectoryThatHasAnEarlierName(t *testing.T) {
	testenv.Long(t)
	testenv.Need(t, "restic", "restic", "version")
	t.Parallel()
	s := newHomeSite(t)
	const alice = `{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: alice, labels: {suspended: "%t"}}}`
	first := s.startAgent("first")
	s.pipe(fmt.Sprintf(alice, false), "apply").succeeds(t)
	s.until("logs alice", "found 0 lines")
	s.pipe(fmt.Sprintf(alice, true), "apply").succeeds(t)
	s.until("get task alice", "Suspended")

	// The task does not start on a, so its directory there is not renamed.
	a := s.startAgent("a")
	first.stop()
	s.do("delete box first")
	restored := filepath.Join(s.scratch, "a", "data", "restored")
	require.NoError(t, os.CopyFS(restored, os.DirFS(filepath.Join(s.scratch, "first", "data"))))
	start(t, s.app, "", "data", "recover", "a", "--yes", "--kubeconfig", s.kubeconfig).succeeds(t)

	// The backup omits what waits to be recovered, but not a unit's own directory with that name.
	own, err := filepath.Glob(filepath.Join(s.scratch, "a", "data", "*", "files"))
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(filepath.Join(own[0], "restored"), 0o700))
	require.NoError(t, os.MkdirAll(filepath.Join(restored, "unfinished"), 0o700))
	s.onMachine("a", "restic init")
	s.onMachine("a", backUp, "NAME=a")

	// A machine without data makes no snapshot. A later one with the same name does not displace that of the lost machine.
	s.startAgent("b")
	s.onMachine("b", backUp, "NAME=a")
	require.NoError(t, os.MkdirAll(filepath.Join(s.scratch, "next", "data", "other"), 0o700))
	s.onMachine("next", backUp, "NAME=a")
	require.Contains(t, s.onMachine("a", forget), "Applying Policy")
	s.chooseSnapshot(2)

	ids := s.restoreOne("b", "alice")
	require.Len(t, ids, 1)
	require.NotContains(t, s.do("data list"), ids[0])
	require.DirExists(t, filepath.Join(s.scratch, "b", "data", "restored", ids[0], "files", "restored"))
	s.onMachine("c", restoreAll)
	require.NoDirExists(t, filepath.Join(s.scratch, "c", "data", "restored", "restored"))

	a.stop()
	s.do("delete box a")
	require.Regexp(t, `^recovered tasks default/alice on b; .*\n$`, s.recoverOnB("--yes").succeeds(t))
}

func TestARecoveryThatComesTooEarlyNamesItsRemedy(t *testing.T) {
	t.Parallel()
	s := newHomeSite(t)
	a := s.startAgent("a")
	s.pipe("{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: alice}}", "apply").succeeds(t)
	s.until("logs alice", "found 0 lines")
	s.startAgent("b")
	require.NoError(t, os.CopyFS(filepath.Join(s.scratch, "b", "data", "restored"), os.DirFS(filepath.Join(s.scratch, "a", "data"))))

	early := s.recoverOnB("--yes")
	early.fails(t, 1, "nothing was recovered")
	remedy := regexp.MustCompile(`still counts as online; to use it anyway, run "(.*)"`).FindStringSubmatch(early.stdout.String())
	require.NotNil(t, remedy, "%s", &early.stdout)

	a.stop()
	s.do("delete box a")
	s.until("status", "data that nothing owns")
	require.NotContains(t, s.run("status").wait().stdout.String(), "beside a new directory")
	require.NotContains(t, s.do("explain task/alice"), "has started without it")

	start(t, s.app, "", append(strings.Fields(remedy[1]), "--yes", "--kubeconfig", s.kubeconfig)...).succeeds(t)
	s.until("get task alice -o jsonpath={.status.agent}/{.status.starts}", "b/2")
}
