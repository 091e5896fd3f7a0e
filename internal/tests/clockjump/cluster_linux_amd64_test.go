package clockjump

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/runtime/process"
)

// clusterEnv makes the test binary run a cluster in the directory that it names.
const clusterEnv = "KEELSON_CLOCKJUMP_CLUSTER"

// offset is the seconds by which the wall clock of all processes of the test binary is off.
var offset *atomic.Int64

func TestMain(m *testing.M) {
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, "clockjump:", err)
		code = 1
	}
	os.Exit(code)
}

// run plays one of three roles: pod supervisor, cluster or test. The offset's file is next to the binary, where each of them finds it.
func run(m *testing.M) (code int, err error) {
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	file := self + ".clock"
	if offset, err = shift(file); errors.Is(err, fs.ErrNotExist) {
		process.Main() // a supervisor that cannot see the file keeps the real time
		if err := os.WriteFile(file, make([]byte, 8), 0o600); err != nil {
			return 0, err
		}
		defer func() { err = errors.Join(err, os.Remove(file)) }()
		offset, err = shift(file)
	}
	process.Main()
	if errors.Is(err, errors.ErrUnsupported) {
		return m.Run(), nil // the tests skip themselves
	}
	if err != nil {
		return 0, err
	}
	if dir := os.Getenv(clusterEnv); dir != "" {
		return 0, serve(dir)
	}
	return m.Run(), nil
}

// serve runs a cluster until SIGTERM, and keeps writing what Cluster.Kubeconfig returns to a file.
func serve(dir string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	log, err := zap.NewDevelopment(zap.IncreaseLevel(zap.InfoLevel), zap.AddStacktrace(zap.PanicLevel))
	if err != nil {
		return err
	}
	cluster, err := keelson.New(keelson.Config{
		DataDir: filepath.Join(dir, "data"), Listen: "127.0.0.1:0", StopPods: true, Logger: log,
		EmbeddedNetwork: true, Nodes: []keelson.NodeConfig{{Name: "node-1"}},
	})
	if err != nil {
		return err
	}
	go func() {
		for range time.Tick(pollPeriod) {
			kubeconfig, err := cluster.Kubeconfig(ctx)
			if err == nil {
				err = kubeconfig.Write(filepath.Join(dir, "kubeconfig"))
			}
			if err != nil {
				log.Warn("no kubeconfig", zap.Error(err))
			}
		}
	}()
	return cluster.Run(ctx)
}

// cluster is a data directory and the process that runs on it.
type cluster struct {
	t       *testing.T
	dir     string
	cmd     *exec.Cmd // nil while it is stopped
	rollout int
}

func needVDSO(t *testing.T) {
	testenv.Need(t, "a vDSO", "grep", "-F", "[vdso]", "/proc/self/maps")
	require.NotNil(t, offset, "the clock could not be shifted")
}

func newCluster(t *testing.T) *cluster {
	testenv.Long(t)
	needVDSO(t)
	c := &cluster{t: t, dir: t.TempDir()}
	t.Cleanup(func() {
		c.stop()
		offset.Store(0)
		if log, err := os.ReadFile(filepath.Join(c.dir, "log")); t.Failed() && err == nil {
			t.Logf("end of the cluster's log:\n%s", log[max(0, len(log)-8<<10):])
		}
	})
	return c
}

func (c *cluster) start() {
	self, err := os.Executable()
	require.NoError(c.t, err)
	log, err := os.OpenFile(filepath.Join(c.dir, "log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	require.NoError(c.t, err)
	cmd := exec.CommandContext(context.WithoutCancel(c.t.Context()), self)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), clusterEnv+"="+c.dir), log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	require.NoError(c.t, errors.Join(cmd.Start(), log.Close()))
	c.cmd = cmd
}

func (c *cluster) stop() {
	cmd := c.cmd
	if cmd == nil {
		return
	}
	c.cmd = nil
	kill := time.AfterFunc(patience, func() { _ = cmd.Process.Kill() })
	defer kill.Stop()
	if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
		c.t.Errorf("the cluster did not stop in order: %v", err)
	}
}
