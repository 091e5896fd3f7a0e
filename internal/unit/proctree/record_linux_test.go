package proctree

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/unit/proctree/proctreetest"
)

func TestACopiedDirectoryStopsNothingWhileTheOriginalRuns(t *testing.T) {
	dir, early, late, scene := t.TempDir(), t.TempDir(), t.TempDir(), proctreetest.New(t, proctreetest.Graceful()...)
	agent := play(t, "run", dir, string(byCgroup), scene.Script())
	require.NoError(t, agent.Start())
	scene.AwaitReady()
	awaitLeader(t, dir)
	require.NoError(t, os.CopyFS(early, os.DirFS(dir)))
	require.NoError(t, os.CopyFS(late, os.DirFS(dir)))
	require.Empty(t, NewHost(early).Recover(nil))
	scene.RequireUntouched()

	require.NoError(t, agent.Process.Kill())
	require.Error(t, agent.Wait())
	require.Empty(t, NewHost(early).Recover(nil), "the copy has dropped the record")
	done := background(func() error { return closeRecovered(NewHost(late)) })
	scene.Release(func() {})
	require.NoError(t, <-done, "a directory that was moved after a crash is the original")
	scene.RequireGone()
}

func TestRecordsThatMatchNoProcessStopNothing(t *testing.T) {
	shape := proctreetest.Graceful()[0]
	scene := proctreetest.New(t, shape)
	cmd := shell(scene.Script())
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), markPrefix+"MARKED=1"), &syscall.SysProcAttr{Setsid: true}
	require.NoError(t, cmd.Start())
	scene.AwaitReady()
	first, _ := inspect(cmd.Process.Pid)
	tool, _ := inspect(scene.PID(shape))
	earlier := func(p process) identity { return identity{p.PID, p.Start - 1} }
	self := NewHost("").self()
	check := func(r record) {
		t.Helper()
		dir := t.TempDir()
		require.NoError(t, r.create(filepath.Join(dir, r.ID)))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "torn"), []byte(`{"id":`), 0o600))
		require.NoError(t, closeRecovered(NewHost(dir)))
		scene.RequireUntouched()
		left, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Empty(t, left)
	}
	check(record{ID: "REUSED", Owner: self, Known: []identity{earlier(tool)}, Leaders: []leader{{earlier(first), forkCount()}}})
	check(record{ID: "MARK", Owner: self})
	check(record{ID: "MARKED", Owner: owner{Space: "another boot or container"}, Known: []identity{tool.identity}})
	foreign := t.TempDir()
	check(record{ID: "CGROUP", Owner: self, Cgroup: cgroup(foreign)})
	require.DirExists(t, foreign)

	scene.Exit(0)
	require.NoError(t, cmd.Wait())
	check(record{ID: "LEADERLESS", Owner: self, Leaders: []leader{{earlier(first), forkCount() - 1<<23}}})
}

func TestAProcessThatWasSeenIsFoundWithoutItsMark(t *testing.T) {
	dir, shape := t.TempDir(), proctreetest.Shape{Name: "retitled", Command: "env -i setsid TOOL"}
	scene, tree := proctreetest.New(t, shape), byMark.host(dir).NewTree(Config{GraceAfterCrash: time.Hour})
	done := background(func() error { return tree.Run(t.Context(), shell(scene.Script()), Options{}) })
	scene.AwaitReady()
	unlock := tree.lock()
	tree.refresh(takeSnapshot(0)) // as watch does
	unlock()
	scene.Exit(0)
	require.NoError(t, <-done)
	done = background(func() error { return closeRecovered(NewHost(dir)) })
	scene.Release(func() {})
	require.NoError(t, <-done)
	scene.RequireGone()
	require.NoError(t, tree.Close())
}

func TestNestedAgents(t *testing.T) {
	for _, m := range []mode{byMark, byCgroup} {
		dir := t.TempDir()
		outer, sibling := m.host(dir).NewTree(Config{Grace: time.Hour}), proctreetest.New(t, proctreetest.Graceful()...)
		siblingDone := background(func() error { return outer.Run(t.Context(), shell(sibling.Script()), Options{}) })
		sibling.AwaitReady()
		r := awaitLeader(t, dir)

		// An agent in a job stops only its own units.
		require.NoError(t, outer.Run(t.Context(), play(t, "reap", t.TempDir(), string(m)), Options{}))
		sibling.RequireUntouched()

		// Those stop with the job.
		inner := proctreetest.New(t, proctreetest.Graceful()[3])
		agent := play(t, "run", t.TempDir(), string(m), inner.Script())
		agentDone := background(func() error { return outer.Run(t.Context(), agent, Options{}) })
		inner.AwaitReady()
		closed := background(outer.Close)
		inner.Release(func() {})
		sibling.Release(func() {})
		require.NoError(t, <-closed)
		inner.RequireGone()
		require.Error(t, <-agentDone)
		require.Error(t, <-siblingDone)
		require.NoDirExists(t, string(r.Cgroup))
	}
}

func TestAnAgentThatAUnitHasStartedDoesNotStopItself(t *testing.T) {
	dir, signals := t.TempDir(), t.TempDir()
	start, recovered := filepath.Join(signals, "start"), filepath.Join(signals, "recovered")
	shape := proctreetest.Graceful()[0]
	scene, successor := proctreetest.New(t, shape), play(t, "recover", dir, recovered)
	script := `until [ -e ` + start + ` ]; do sleep 0.1; done; exec env ` + roleVariable + `=recover "$@"`
	agent := play(t, "run", dir, string(byCgroup), "setsid sh -c '"+script+"' - "+successor.String()+" &\n"+scene.Script())
	require.NoError(t, agent.Start())
	scene.AwaitReady()
	r := awaitLeader(t, dir)
	require.NoError(t, agent.Process.Kill())
	require.Error(t, agent.Wait())
	require.NoError(t, os.WriteFile(start, nil, 0o600))
	scene.Release(func() {})
	proctreetest.Await(t, "the successor has recovered", func() bool {
		_, err := os.Stat(recovered)
		return err == nil && !r.Cgroup.populated()
	})
	scene.RequireGone()
	r.Cgroup.remove()
}

func TestATreeReportsEachOOMKillOnce(t *testing.T) {
	var reported []int64
	tree := NewHost("").NewTree(Config{OOMKilled: func(count int64) { reported = append(reported, count) }})
	tree.prepare()
	tree.Cgroup = cgroup(t.TempDir())
	tree.reportOOMKills() // without the memory controller
	require.NoError(t, os.WriteFile(tree.Cgroup.file("memory.events"), []byte("oom 7\noom_kill 2\n"), 0o600))
	tree.reportOOMKills()
	tree.reportOOMKills()
	require.NoError(t, os.WriteFile(tree.Cgroup.file("memory.events"), []byte("oom_kill 3\n"), 0o600))
	require.NoError(t, tree.Close())
	require.Equal(t, []int64{2, 1}, reported)
}
