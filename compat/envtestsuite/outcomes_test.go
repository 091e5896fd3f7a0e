package envtestsuite

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/go-logr/logr"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// scenarioVariable names the scenario that a child process runs.
const scenarioVariable = "SUITE_SCENARIO"

func TestMain(m *testing.M) {
	ctrl.SetLogger(logr.Discard())
	if scenarios[os.Getenv(scenarioVariable)].inMain != nil {
		keelson.Main(m, testMain)
		return
	}
	m.Run()
}

// testMain is the TestMain of a suite without Ginkgo.
func testMain(m *testing.M) {
	env := &envtest.Environment{Scheme: scheme, CRDDirectoryPaths: []string{"testdata/crds"}}
	if err := keelson.Attach(env); err != nil {
		panic(err)
	}
	cfg, err := env.Start()
	if err != nil {
		panic(err)
	}
	if k8sClient, err = client.New(cfg, client.Options{Scheme: scheme}); err != nil {
		panic(err)
	}
	code := m.Run()
	if err := env.Stop(); err != nil {
		panic(err)
	}
	if scenarios[os.Getenv(scenarioVariable)].exits {
		os.Exit(code)
	}
}

// scenario is a run of a suite. It is the Ginkgo suite unless it has a function.
type scenario struct {
	flags         []string
	inRun, inMain func(*testing.T)
	exits         bool // testMain ends with os.Exit
	serves        bool // server runs outside the suite
	passes        bool
	output        string // a regular expression
}

var (
	warned = make(chan struct{}) // closed at the end of stdin, which follows the suite's warning
	server *httptest.Server      // responds to /slow only then
)

// warningWatcher collects the output of a child, and ends its stdin once it has warned.
type warningWatcher struct {
	output []byte
	stdin  io.Closer
}

func (w *warningWatcher) Write(p []byte) (int, error) {
	w.output = append(w.output, p...)
	if bytes.Contains(w.output, []byte("still waiting")) {
		_ = w.stdin.Close()
	}
	return len(p), nil
}

// prepareChild sets the variables that scenarios wait for.
func prepareChild(t *testing.T, s scenario) {
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(warned)
	}()
	if s.serves {
		server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/slow" {
				<-warned
				w.Header().Set("Connection", "close")
			}
			http.NotFound(w, r)
		}))
		t.Cleanup(server.Close)
	}
}

var scenarios = map[string]scenario{
	"ginkgo":         {flags: []string{"-ginkgo.focus=passing"}, passes: true, output: "3 Passed"},
	"real time":      {flags: []string{"-ginkgo.focus=webhooks"}, passes: true, output: "1 Passed"},
	"failing spec":   {flags: []string{"-ginkgo.focus=fails"}, output: `Timed out after 1800.*to equal.*--- FAIL`},
	"panicking spec": {flags: []string{"-ginkgo.focus=panics"}, output: `PANICKED.*in a spec`},
	"blocked spec":   {flags: []string{"-ginkgo.focus=deadlocks"}, output: `TIMEDOUT.*suite_test.go`},
	"socket":         {flags: []string{"-ginkgo.focus=listens"}, output: `httptest.*waits for a real socket.*RealTime`},
	"parallel":       {flags: []string{"-ginkgo.parallel.total=2"}, output: "drop -p"},

	"failure":  {inRun: func(t *testing.T) { t.Run("a", func(t *testing.T) { t.Fatal("wrong") }) }, output: `--- FAIL: \S+/suite/a .*wrong`},
	"panic":    {inRun: func(*testing.T) { panic("in a test") }, output: `panic: in a test.*outcomes_test.go`},
	"deadlock": {inRun: func(*testing.T) { <-make(chan int) }, output: `all goroutines in bubble are blocked.*outcomes_test.go`},
	"channel":  {inRun: func(*testing.T) { <-warned }, passes: true, output: `outcomes_test.go.*something outside the suite.*PASS`},
	"mutex": {output: `outcomes_test.go.*waits for a mutex`, inRun: func(*testing.T) {
		var mu sync.Mutex
		for {
			mu.Lock()
		}
	}},
	"slow process": {passes: true, output: `still waiting.*waits for a process.*PASS`, inRun: func(t *testing.T) {
		cat := exec.Command("cat")
		cat.Stdin = os.Stdin
		require.NoError(t, cat.Run())
	}},
	"slow request": {passes: true, output: `still waiting.*waits for data.*PASS`, serves: true, inRun: func(t *testing.T) {
		requireNotFound(t, new(http.Client), server.URL+"/slow")
	}},
	"idle connection": {output: `has stopped.*SetKeepAlivesEnabled`, serves: true, inRun: func(t *testing.T) {
		requireNotFound(t, new(http.Client), server.URL)
		time.Sleep(time.Second)
	}},
	"busy loop": {passes: true, output: `outcomes_test.go.*keeps running.*PASS`, inRun: func(*testing.T) {
		for !rungroup.IsClosed(warned) {
			runtime.Gosched()
		}
	}},
	"polling": {passes: true, output: "PASS", inRun: func(t *testing.T) {
		c := attach(t, &keelson, &envtest.Environment{})
		for deadline := time.Now().Add(2 * time.Second); time.Now().Before(deadline); {
			require.Error(t, c.Get(t.Context(), client.ObjectKey{Namespace: "default", Name: "a"}, &corev1.Secret{}))
		}
	}},
	"former pattern": {flags: []string{"-test.run=TestOutcomes/a"}, output: `use -run TestOutcomes/suite/NAME`, inRun: func(*testing.T) {}},
	"short processes": {passes: true, output: "PASS", inRun: func(t *testing.T) {
		for range 26 { // together they outlast a stall
			require.NoError(t, exec.Command("sleep", "0.5").Run())
			time.Sleep(time.Second)
		}
	}},
	"no conversion webhook": {output: `must be converted to another version.*WebhookServer`, inRun: func(t *testing.T) {
		c := attach(t, &keelson, &envtest.Environment{Scheme: scheme, CRDDirectoryPaths: []string{"testdata/crds"}})
		require.Error(t, c.Create(t.Context(), &oldPool{ObjectMeta: named("a")}))
	}},
	"unused role": {output: `RBAC has limited nothing`, inRun: func(t *testing.T) {
		role := filepath.Join(t.TempDir(), "role.yaml")
		const text = `{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: manager},
rules: [{apiGroups: [""], resources: [secrets], verbs: [get]}]}`
		require.NoError(t, os.WriteFile(role, []byte(text), 0o600))
		keelson.RBAC = []string{role}
		attach(t, &keelson, &envtest.Environment{})
	}},
	"socket without waiting": {passes: true, output: "PASS", inRun: func(t *testing.T) {
		c := attach(t, &keelson, &envtest.Environment{})
		server := httptest.NewServer(http.NotFoundHandler())
		defer server.Close()
		require.NoError(t, c.Create(t.Context(), &corev1.Secret{ObjectMeta: named("a")}))
	}},

	"main": {passes: true, output: "PASS", flags: []string{"-test.timeout=10m"}, inMain: func(t *testing.T) {
		for _, name := range []string{"a", "b", "c", "d"} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				time.Sleep(time.Hour)
				require.NoError(t, k8sClient.Create(t.Context(), &corev1.Secret{ObjectMeta: named(name)}))
			})
		}
	}},
	"failure in main":  {inMain: func(t *testing.T) { t.Fatal("wrong") }, output: `--- FAIL.*wrong`},
	"panic in main":    {inMain: func(*testing.T) { panic("in a test") }, output: `panic: in a test`},
	"deadlock in main": {inMain: func(*testing.T) { <-make(chan int) }, flags: []string{"-test.timeout=2s"}, output: `timed out after 2s`},
	"busy loop in main": {flags: []string{"-test.timeout=1s"}, output: `test timed out after 1s`, inMain: func(*testing.T) {
		for {
			runtime.Gosched()
		}
	}},

	"exit": {exits: true, passes: true, output: "PASS", inMain: func(*testing.T) {}},
	"exit without conversion webhook": {exits: true, output: `must be converted to another version`, inMain: func(t *testing.T) {
		require.Error(t, k8sClient.Create(t.Context(), &oldPool{ObjectMeta: named("a")}))
	}},
	"exit after a manager's error": {exits: true, output: `has ended: no leader`, inMain: func(*testing.T) {
		keelson.ControlPlane().Run(func(context.Context) error { return errors.New("no leader") })
		time.Sleep(time.Second)
	}},
}

// TestOutcomes runs each scenario in a process of its own, and checks its exit code and output.
func TestOutcomes(t *testing.T) {
	if name := os.Getenv(scenarioVariable); name != "" {
		switch s := scenarios[name]; {
		case s.inRun != nil:
			prepareChild(t, s)
			keelson.Run(t, s.inRun)
		case s.inMain != nil:
			s.inMain(t)
		default:
			testControllers(t)
		}
		return
	}

	var all sync.WaitGroup // the stalls wait at the same time, whatever -parallel says
	for name, s := range scenarios {
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				args := append([]string{"-test.run=^TestOutcomes$", "-ginkgo.no-color"}, s.flags...)
				child := exec.CommandContext(t.Context(), os.Args[0], args...)
				child.Env = append(os.Environ(), scenarioVariable+"="+name, "TMPDIR="+t.TempDir())
				stdin, err := child.StdinPipe()
				require.NoError(t, err)
				watcher := &warningWatcher{stdin: stdin}
				child.Stdout, child.Stderr = watcher, watcher

				err = child.Run()
				out := watcher.output
				require.Equal(t, s.passes, err == nil, "%v\n%s", err, out)
				require.Regexp(t, "(?s)"+s.output, string(out))
			})
		})
	}
	all.Wait()
}
