package cli_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/controlplane"
)

// archiveSite has tasks that print the file "greeting" of their data when they start, and are suspended while they ask for no CPU.
type archiveSite struct {
	user
	dirs   map[string]string
	agents map[string]*process
}

func archiveApp() cli.App {
	app := withPools()
	app.Config.Agents[0].Runs[0] = agent.Units[*task]{Kind: tasks, Sets: pools.Kind(), Needs: func(t *task) agent.Needs {
		return agent.Needs{Data: agent.Data{Keep: true}, Suspended: t.Spec.CPUs == 0}
	}}
	app.Agent.Runners[0] = agent.Runner[*task]{Kind: tasks, Run: func(ctx context.Context, t *agent.Task[*task]) error {
		greeting, _ := os.ReadFile(filepath.Join(t.DataDir, "greeting"))
		fmt.Fprintf(t.Log, "start %d reads %q, new: %t\n", t.Unit.Status.Starts, greeting, t.NewData)
		<-ctx.Done()
		return nil
	}}
	return app
}

func newArchiveSite(t *testing.T) *archiveSite {
	server := start(t, archiveApp(), "", "server", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir())
	s := &archiveSite{user: user{t, server.await(t, `kubectl --kubeconfig (\S+) get boxes\n`)}, agents: map[string]*process{}}
	s.dirs = map[string]string{"a": t.TempDir(), "b": t.TempDir()}
	s.startAgent("a")
	return s
}

func (s *archiveSite) startAgent(name string) {
	line := fmt.Sprintf("agent --name %s --data-dir %s %s", name, s.dirs[name], s.do("token create agent"))
	s.agents[name] = start(s.t, archiveApp(), "", strings.Fields(line)...)
	s.until("get box "+name, " true ")
}

func (s *archiveSite) data(stdin, format string, args ...any) *process {
	return start(s.t, archiveApp(), stdin, strings.Fields("data "+fmt.Sprintf(format, args...)+" --kubeconfig "+s.kubeconfig)...)
}

func (s *archiveSite) setCPUs(cpus int) {
	s.apply(fmt.Sprintf("{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: db, namespace: default}, spec: {cpus: %d}}", cpus))
}

// startUnit runs the task db on a, gives it a greeting, and returns the ID of its data.
func (s *archiveSite) startUnit() string {
	s.setCPUs(1)
	s.until("logs db", "start 1")
	id := strings.Fields(s.do("data list"))[5]
	require.NoError(s.t, os.WriteFile(filepath.Join(s.dirs["a"], "data", id, "files", "greeting"), []byte("hello"), 0o600))
	return id
}

// stallExport begins an export of a unit on a that is larger than all buffers, and reads only its first byte. abort ends it.
func (s *archiveSite) stallExport(name string, stop bool) (abort func()) {
	id := regexp.MustCompile(`(\S+) +a +tasks default/` + name + ` `).FindStringSubmatch(s.do("data list"))[1]
	require.NoError(s.t, os.WriteFile(filepath.Join(s.dirs["a"], "data", id, "files", "large"), make([]byte, 64<<20), 0o600))
	archive, to := io.Pipe()
	c, export := s.client(), controlplane.DataExport{Kind: tasks.Kind(), Namespace: "default", Name: name, Stop: stop}
	go func() { to.CloseWithError(archiveApp().Config.Agents[0].ExportData(s.t.Context(), c, to, export)) }()
	_, err := archive.Read(make([]byte, 1))
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = archive.Close() })
	return func() { _ = archive.Close() }
}

func (s *archiveSite) status(name string) agent.UnitStatus {
	unit, err := client.For(s.client(), tasks).Get(s.t.Context(), "default", name)
	require.NoError(s.t, err)
	return unit.Status
}

func tarWith(t *testing.T, name string, size int64, content string) string {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	require.NoError(t, w.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600, Uid: os.Geteuid(), Gid: os.Getegid()}))
	_, _ = io.WriteString(w, content)
	_ = w.Close() // fails if the content is shorter than the size
	return archive.String()
}

func TestExportedDataIsAdoptedOnAnotherMachine(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t)
	id, file := s.startUnit(), filepath.Join(t.TempDir(), "db.tar")
	s.data("", "export db %s", file).fails(t, 1, "its unit is running")
	require.NoFileExists(t, file)
	notes := write(t, "notes")
	s.data("", "export db %s --stop", notes).fails(t, 1, "is not an earlier export")
	require.Equal(t, "notes", read(t, notes))
	s.data("", "export db %s --stop", file).succeeds(t)
	s.until("logs db", `start 2 reads "hello"`)

	s.setCPUs(0)
	s.until("get task db", "Waiting")
	require.Contains(t, s.data("", "export %s -", id).succeeds(t), "hello")
	s.data("", "export %s %s", id, file).succeeds(t)
	abort := s.stallExport("db", false)
	s.data("", "export db -").fails(t, 1, "is being exported")
	s.setCPUs(1)
	s.until("get task db -o yaml", "it starts when the export of its data has ended")
	require.EqualValues(t, 2, s.status("db").Starts)
	abort()
	s.until("logs db", "start 3")

	s.startAgent("b")
	forAnother, forItself := s.data("", "import web %s --agent b", file), s.data("", "import db %s --agent b", file)
	forAnother.succeeds(t)
	imported := strings.TrimSpace(forItself.succeeds(t))
	require.Contains(t, forAnother.stderr.String(), `has the data of "tasks default/db", and not of "tasks default/web"`)
	require.NotContains(t, forItself.stderr.String(), "Warning")
	require.Regexp(t, imported+" +b +tasks default/db +Unowned", s.do("data list"))
	require.Contains(t, s.data("", "export %s -", imported).succeeds(t), "hello")
	s.setCPUs(0)
	s.until("get task db", "Waiting")
	s.data("", "adopt %s --yes", imported).succeeds(t)
	adopted := s.data("", "export db -").succeeds(t) // before the agent has renamed it
	require.Less(t, len(adopted), 1<<20)
	require.Contains(t, adopted, "hello")
	s.setCPUs(1)
	s.until("logs db", `start 4 reads "hello", new: false`)
	require.Equal(t, "b", s.status("db").Agent)
}

func TestAnAgentRemovesOnlyInterruptedImports(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t)
	id := s.startUnit()
	require.NoError(t, os.CopyFS(filepath.Join(s.dirs["b"], "data", id), os.DirFS(filepath.Join(s.dirs["a"], "data", id))))
	interrupted := filepath.Join(s.dirs["b"], "data", "importing.EARLIER."+id)
	require.NoError(t, os.MkdirAll(filepath.Join(interrupted, "files"), 0o700))
	s.startAgent("b")
	require.EventuallyWithT(t, func(t *assert.CollectT) { assert.NoDirExists(t, interrupted) }, time.Minute, 10*time.Millisecond)
	require.Regexp(t, id+" +a +tasks default/db +Owned", s.do("data list"))
	require.DirExists(t, filepath.Join(s.dirs["b"], "data", id), "it may be the other machine's own, on a shared disk")
}

func TestAFailedImportLeavesNothing(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t)
	whole := tarWith(t, "greeting", 2, "hi")
	for archive, message := range map[string]string{
		"":                             "the archive is truncated",
		whole[:1024]:                   "the archive is truncated",
		tarWith(t, "../../x", 2, "hi"): "points outside the directory",
		tarWith(t, "large", 1<<60, ""): "does not fit",
		strings.Repeat("text", 2<<20):  "not a tar file",
	} {
		s.data(archive, "import db - --agent a").fails(t, 1, message)
	}
	s.data(whole, "import db - --agent c").fails(t, 1, `"c" not found`)
	s.data(whole, "import Db_ - --agent a").fails(t, 1, "not the name of a unit")

	s.apply(`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: farmer},
  rules: [{apiGroups: [farm.example.com, coordination.k8s.io], resources: ["*"], verbs: ["*"]}]}`)
	s.apply(`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: farmer},
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: farmer}, subjects: [{kind: User, name: ann}]}`)
	ann := user{t, filepath.Join(t.TempDir(), "ann")}
	s.do("kubeconfig create ann --file %s", ann.kubeconfig)
	ann.until("get box a", "READY")
	target := controlplane.DataImport{Agent: "a", Kind: tasks.Kind(), Namespace: "default", Name: "db"}
	_, err := archiveApp().Config.Agents[0].ImportData(t.Context(), ann.client(), strings.NewReader(whole), target)
	require.True(t, apierrors.IsForbidden(err), err)
	require.ErrorContains(t, err, "only a cluster-admin may export, import or move")
	left, err := os.ReadDir(filepath.Join(s.dirs["a"], "data"))
	require.NoError(t, err)
	require.Empty(t, left)

	s.apply(`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: ann},
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}, subjects: [{kind: User, name: ann}]}`)
	ann.until("get namespace default", "NAME")
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	_, _ = io.WriteString(w, whole)
	require.NoError(t, w.Close())
	s.user = ann
	imported := s.data(zipped.String(), "import db - --agent a")
	require.FileExists(t, filepath.Join(s.dirs["a"], "data", strings.TrimSpace(imported.succeeds(t)), "files", "greeting"))
	require.Contains(t, imported.stderr.String(), "an ordinary tar file")
}

func TestAnExportStopsAMemberWithinTheBudget(t *testing.T) {
	t.Parallel()
	s := newArchiveSite(t)
	s.pipe(`{apiVersion: farm.example.com/v1, kind: Pool, metadata: {name: db},
  spec: {ordered: true, replicas: 2, template: {spec: {cpus: 1}}}}`, "apply").succeeds(t)
	s.until("logs db-1", "start 1")
	s.do("wait task/db-1 --for=jsonpath={.status.ready}=true")
	abort := s.stallExport("db-0", true)
	require.False(t, s.status("db-0").Ready)

	second := s.data("", "export db-1 - --stop --timeout %s", 2*time.Minute)
	second.await(t, "waiting for 1 units other than db-1 to be available")
	require.True(t, s.status("db-1").Ready)
	abort()
	second.succeeds(t)
	s.until("logs db-0", "start 2")
	s.until("logs db-1", "start 2")
}
