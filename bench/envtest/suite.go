package main

import (
	"context"
	_ "embed" // definition.yaml
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"

	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

// orderVariable holds the Order of a process that is to run the suite.
const orderVariable = "KEELSON_BENCH_SUITE"

// Order specifies the run that a child process performs.
type Order struct {
	Virtual bool   // use virtual time instead of the binaries in KUBEBUILDER_ASSETS
	Tests   int    // number of tests
	Dir     string // directory for the CRD and for the figures.json file that the process writes
}

func (o Order) figures() string { return filepath.Join(o.Dir, "figures.json") }

// Figures holds the results of one run.
type Figures struct {
	Start, Tests      time.Duration
	CPU               time.Duration // total for all processes
	ControlPlane, All int64         // memory in bytes
}

//go:embed definition.yaml
var definition []byte

// runSuite is the main function of a process with an Order: it acts as a test binary with one test. It does not return.
func runSuite(order string) {
	os.Args = os.Args[:1] // testing.Main reads them
	testing.Main(func(string, string) (bool, error) { return true, nil }, []testing.InternalTest{{Name: "Suite", F: func(t *testing.T) {
		var o Order
		require.NoError(t, json.Unmarshal([]byte(order), &o))
		require.NoError(t, os.WriteFile(filepath.Join(o.Dir, "definition.yaml"), definition, 0o600))
		var f Figures
		if o.Virtual {
			synctest.Test(t, func(t *testing.T) { f.inVirtualTime(t, o) })
		} else {
			f.onPrograms(t, o)
		}
		data, err := json.Marshal(f)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(o.figures(), data, 0o600))
	}}}, nil, nil)
}

func (f *Figures) onPrograms(t *testing.T, o Order) {
	began := clock(t)
	env := &envtest.Environment{
		CRDDirectoryPaths: []string{o.Dir}, ErrorIfCRDPathMissing: true, UseExistingCluster: new(false),
		ControlPlaneStartTimeout: 5 * time.Minute, // a busy machine needs more than the usual 20 s
	}
	config, err := env.Start()
	defer func() { require.NoError(t, env.Stop()) }()
	require.NoError(t, err)
	f.Start = clock(t) - began
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	f.test(t, o, config, func(start func(context.Context) error) { go func() { ended <- start(ctx) }() })
	for _, pid := range children(t) {
		u, err := measure.Of(pid)
		require.NoError(t, err)
		f.ControlPlane += u.Resident
		f.CPU += u.CPU
	}
	require.Positive(t, f.ControlPlane)
	f.All += f.ControlPlane
	stop()
	require.NoError(t, <-ended)
}

func (f *Figures) inVirtualTime(t *testing.T, o Order) {
	began := clock(t)
	cp := managertest.New(t, managertest.Config{Manifests: []string{filepath.Join(o.Dir, "definition.yaml")}})
	f.Start = clock(t) - began
	f.test(t, o, cp.REST, cp.Run)
}

// test runs the operator and the tests.
func (f *Figures) test(t *testing.T, o Order, config *rest.Config, run func(func(context.Context) error)) {
	began := clock(t)
	scheme, err := newScheme()
	require.NoError(t, err)
	manager, err := ctrl.NewManager(config, ctrl.Options{Scheme: scheme, Metrics: server.Options{BindAddress: "0"}})
	require.NoError(t, err)
	require.NoError(t, addGames(manager))
	run(manager.Start)
	c, err := client.New(config, client.Options{Scheme: scheme})
	require.NoError(t, err)
	for i := range o.Tests {
		testGame(t, c, "test-"+strconv.Itoa(i))
	}
	f.Tests = clock(t) - began
	own, err := measure.Of(os.Getpid())
	require.NoError(t, err)
	f.All, f.CPU = own.Resident, own.CPU
}

// testGame is one of the tests.
func testGame(t *testing.T, c client.Client, name string) {
	ctx := t.Context()
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}
	require.NoError(t, c.Create(ctx, namespace))
	game := &Game{ObjectMeta: metav1.ObjectMeta{Namespace: name, Name: "duel"}, Spec: GameSpec{Players: 2}}
	key := client.ObjectKeyFromObject(game)
	require.NoError(t, c.Create(ctx, game))
	eventually(t, func() (bool, error) {
		err := c.Get(ctx, key, game)
		return game.Status.Ready == 2, err
	})
	table := &corev1.ConfigMap{}
	require.NoError(t, c.Get(ctx, key, table))
	require.Equal(t, "2", table.Data["seats"])
	require.NoError(t, c.Delete(ctx, game))
	eventually(t, func() (bool, error) {
		err := c.Get(ctx, key, game)
		return apierrors.IsNotFound(err), client.IgnoreNotFound(err)
	})
	require.True(t, apierrors.IsNotFound(c.Get(ctx, key, table)))
	require.NoError(t, c.Delete(ctx, namespace))
}

func eventually(t *testing.T, done func() (bool, error)) {
	require.NoError(t, wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, time.Minute, true, func(context.Context) (bool, error) { return done() }))
}

// clock reads the real monotonic clock, even in a bubble.
func clock(t *testing.T) time.Duration {
	var ts unix.Timespec
	require.NoError(t, unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts))
	return time.Duration(ts.Nano())
}

// children returns the processes that this one has started.
func children(t *testing.T) (pids []int) {
	files, err := filepath.Glob("/proc/[0-9]*/status")
	require.NoError(t, err)
	for _, file := range files {
		status, err := os.ReadFile(file)
		if err != nil {
			continue // it has exited
		}
		if strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", os.Getpid())) {
			pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			require.NoError(t, err)
			pids = append(pids, pid)
		}
	}
	return pids
}
