package powercut_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var (
	cuts    = flag.Int("cuts", 4, "number of power cuts after which the cluster is checked; cuts during recovery come on top")
	seed    = flag.Uint64("seed", 1, "seed of the first cluster; each further one takes the next")
	program = flag.String("program", "", "absolute path of the orchestrator to test; empty builds examples/orchestrator")
)

// cutsPerCluster is how many checked cuts one cluster gets. The first comes during its first start.
const cutsPerCluster = 5

func TestPowerCuts(t *testing.T) {
	testenv.Long(t)
	executable := *program
	built := filepath.Join(t.TempDir(), "orchestrator")
	for done, seed := 0, *seed; done < *cuts; done, seed = done+cutsPerCluster, seed+1 {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			m := newMachine(t)
			if executable == "" {
				out, err := exec.Command("go", "build", "-o", built, "../../../examples/orchestrator").CombinedOutput()
				require.NoError(t, err, "%s", out)
				executable = built
			}
			c := &cluster{machine: m, executable: executable, random: rand.New(rand.NewPCG(seed, 0)), load: newWorkload(m.dir)}
			defer c.diagnose()
			c.run(min(cutsPerCluster, *cuts-done))
		})
	}
}

// cluster is an orchestrator on a machine, and what its user knows about it.
type cluster struct {
	*machine
	executable string
	random     *rand.Rand
	load       *workload

	kubeconfig []byte        // the first that the cluster handed out; nil until then
	api        *https.Client // for the current boot; nil until connect
}

func (c *cluster) run(cuts int) {
	for n := range cuts {
		if n == 0 {
			c.start()
			c.await("the data directory exists", time.Millisecond, func(context.Context) error {
				_, err := os.Stat(c.onDisk("data"))
				return err
			})
			c.cutWithin("during the first start", time.Millisecond, time.Second, func() {})
		} else {
			c.cutUnderLoad()
		}
		for c.start(); c.random.IntN(3) == 0; c.start() {
			c.cutWithin("during recovery", 20*time.Millisecond, 3*time.Second, func() {})
		}
		c.connect()
		c.verify(n == cuts-1)
	}
}

// start boots the machine with random mount options.
func (c *cluster) start() {
	pick := func(of ...string) string { return of[c.random.IntN(len(of))] }
	options := pick("commit=1", "commit=5", "commit=300") + pick("", ",noauto_da_alloc") + pick("", "", ",data=writeback")
	require.NoError(c.t, c.boot(options, c.executable, "--data-dir", c.path("disk/data"), "--kubeconfig", c.path("kubeconfig"), "--nodes", "2"))
}

func (c *cluster) cutUnderLoad() {
	ctx, cancel := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for _, step := range c.load.steps(c.api, c.boots) {
		running.Go(func() {
			for ctx.Err() == nil {
				pause, err := step(ctx)
				if err != nil && ctx.Err() == nil {
					c.t.Errorf("while the power was on: %v", err)
					return
				}
				select {
				case <-ctx.Done():
				case <-time.After(pause):
				}
			}
		})
	}
	c.cutWithin("under load", 200*time.Millisecond, 8*time.Second, cancel)
}

// cutWithin cuts the power after a log-uniform random delay, and calls last just before.
func (c *cluster) cutWithin(phase string, least, most time.Duration, last func()) {
	delay := time.Duration(float64(least) * math.Pow(float64(most)/float64(least), c.random.Float64()))
	commit := c.random.IntN(2) == 0
	c.t.Logf("boot %d: cut %s after %v (journal committed: %t)", c.boots, phase, delay.Round(time.Millisecond), commit)
	<-time.After(delay)
	if err := c.readKubeconfig(); !errors.Is(err, fs.ErrNotExist) {
		require.NoError(c.t, err)
	}
	last()
	c.cut(commit)
	c.disconnect()
	require.NoError(c.t, os.RemoveAll(c.path("kubeconfig"))) // one written after the cut was never handed out
}

func (c *cluster) readKubeconfig() (err error) {
	if c.kubeconfig == nil {
		c.kubeconfig, err = os.ReadFile(c.path("kubeconfig"))
	}
	return err
}

func (c *cluster) connect() {
	c.eventually("a kubeconfig exists", func(context.Context) error { return c.readKubeconfig() })
	config, err := https.ParseKubeconfig(c.kubeconfig)
	require.NoError(c.t, err)
	config.Dial = c.dialer()
	c.api, err = https.New(config)
	require.NoError(c.t, err)
	c.eventually("the first kubeconfig works", func(ctx context.Context) error {
		_, err := client.For(c.api, kind.Namespace).Get(ctx, "", namespace)
		return err
	})
}

func (c *cluster) disconnect() {
	if c.api != nil {
		require.NoError(c.t, c.api.Close())
		c.api = nil
	}
}

// eventually waits until check passes.
func (c *cluster) eventually(what string, check func(context.Context) error) {
	c.t.Helper()
	c.await(what, 50*time.Millisecond, check)
}

func (c *cluster) await(what string, every time.Duration, check func(context.Context) error) {
	c.t.Helper()
	start := time.Now()
	for {
		ctx, cancel := context.WithTimeout(c.t.Context(), patience/6)
		err := check(ctx)
		cancel()
		if err == nil {
			break
		}
		c.requireRunning()
		if time.Since(start) > patience {
			c.t.Fatalf("boot %d: gave up waiting until %s: %v", c.boots, what, err)
		}
		<-time.After(every)
	}
	if took := time.Since(start); took > 10*time.Second {
		c.t.Logf("boot %d: waited %v until %s", c.boots, took.Round(time.Second), what)
	}
}

// diagnose logs the state of a cluster that has failed the test.
func (c *cluster) diagnose() {
	defer c.disconnect()
	if !c.t.Failed() {
		return
	}
	c.t.Log(c.console())
	if c.api == nil {
		return
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
	defer cancel()
	pods, _ := client.For(c.api, kind.Pod).List(ctx)
	for _, p := range pods.Items {
		c.t.Logf("pod %s %s on %q, deleted at %v: %s %s %v", p.Name, p.UID, p.Spec.NodeName, p.DeletionTimestamp, p.Status.Phase, p.Status.Message, p.Status.ContainerStatuses)
	}
	events, _ := client.For(c.api, kind.Event).List(ctx, client.Fields(fields.OneTermEqualSelector("type", "Warning")))
	for _, e := range events.Items {
		c.t.Logf("event about %s: %s: %s", e.InvolvedObject.Name, e.Reason, e.Message)
	}
}
