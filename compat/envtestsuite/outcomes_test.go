package envtestsuite

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/go-logr/logr"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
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
	passes        bool
	output        string // a regular expression
}

var outside = make(chan struct{})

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
	"channel":  {inRun: func(*testing.T) { <-outside }, output: `outcomes_test.go.*something outside the suite`},
	"mutex": {output: `outcomes_test.go.*waits for a mutex`, inRun: func(*testing.T) {
		var mu sync.Mutex
		for {
			mu.Lock()
		}
	}},
	"process": {output: `waits for a process.*RealTime`, inRun: func(t *testing.T) {
		cat := exec.Command("cat") // ends when this process closes the pipe
		_, err := cat.StdinPipe()
		require.NoError(t, err)
		require.NoError(t, cat.Run())
	}},
	"short processes": {passes: true, output: "PASS", inRun: func(t *testing.T) {
		for range 26 { // together they outlast a stall
			require.NoError(t, exec.Command("sleep", "0.5").Run())
			time.Sleep(time.Second)
		}
	}},
	"no conversion webhook": {output: `must be converted to another version.*WebhookMux`, inRun: func(t *testing.T) {
		c := attach(t, &keelson, &envtest.Environment{Scheme: scheme, CRDDirectoryPaths: []string{"testdata/crds"}})
		require.Error(t, c.Create(t.Context(), &oldPool{ObjectMeta: named("a")}))
	}},
	"socket without waiting": {passes: true, output: "PASS", inRun: func(t *testing.T) {
		c := attach(t, &keelson, &envtest.Environment{})
		server := httptest.NewServer(http.NotFoundHandler())
		defer server.Close()
		require.NoError(t, c.Create(t.Context(), &corev1.Secret{ObjectMeta: named("a")}))
	}},

	"main": {passes: true, output: "PASS", inMain: func(t *testing.T) {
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
	"deadlock in main": {inMain: func(*testing.T) { <-make(chan int) }, flags: []string{"-test.timeout=10m"}, output: `test timed out`},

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
				out, err := child.CombinedOutput()
				require.Equal(t, s.passes, err == nil, "%v\n%s", err, out)
				require.Regexp(t, "(?s)"+s.output, string(out))
			})
		})
	}
	all.Wait()
}
