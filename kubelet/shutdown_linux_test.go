package kubelet_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/godbus/dbus/v5"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

const (
	logindName    = "org.freedesktop.login1"
	logindPath    = "/org/freedesktop/login1"
	logindManager = logindName + ".Manager"
)

// privateBus starts a message bus for the test, makes it the system bus, and returns a function that connects to it.
func privateBus(t *testing.T) func() *dbus.Conn {
	if _, err := exec.LookPath("dbus-daemon"); err != nil {
		t.Skip("dbus-daemon is not installed")
	}
	dir := t.TempDir()
	config := filepath.Join(dir, "bus.conf")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, `<busconfig><listen>unix:path=%s/s</listen><auth>EXTERNAL</auth>
<policy context="default"><allow send_destination="*"/><allow receive_sender="*"/><allow own="*"/></policy></busconfig>`, dir), 0o600))
	cmd := exec.Command("dbus-daemon", "--nofork", "--print-address", "--config-file", config)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		require.NoError(t, cmd.Process.Kill())
		require.Error(t, cmd.Wait())
	})
	address, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	address = strings.TrimSpace(address)
	t.Setenv("DBUS_SYSTEM_BUS_ADDRESS", address)
	return func() *dbus.Conn {
		conn, err := dbus.Connect(address)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, conn.Close()) })
		return conn
	}
}

// inhibitor is a lock that was handed out: a pipe, which reads EOF once all copies of its other end are closed.
type inhibitor struct {
	holder      string
	read, write *os.File
}

// serveLogind simulates logind with an InhibitDelayMaxSec of 5, and systemd, which makes it reread the files in dir.
func serveLogind(t *testing.T, conn *dbus.Conn, dir string) <-chan inhibitor {
	locks := make(chan inhibitor, 10)
	var seconds atomic.Uint64
	seconds.Store(5)
	require.NoError(t, conn.ExportMethodTable(map[string]any{"Get": func(_, name string) (dbus.Variant, *dbus.Error) {
		return dbus.MakeVariant(map[string]any{"InhibitDelayMaxUSec": seconds.Load() * 1e6, "PreparingForShutdown": false}[name]), nil
	}}, logindPath, "org.freedesktop.DBus.Properties"))
	require.NoError(t, conn.ExportMethodTable(map[string]any{"Inhibit": func(from dbus.Sender, what, _, _, mode string) (dbus.UnixFD, *dbus.Error) {
		r, w, err := os.Pipe()
		delaysShutdown := what == "shutdown" && mode == "delay"
		if err != nil || !delaysShutdown || seconds.Load() != 33 {
			return 0, dbus.NewError("test.Failed", []any{fmt.Sprint(err, what, mode, seconds.Load())})
		}
		fd := dbus.UnixFD(w.Fd())
		locks <- inhibitor{string(from), r, w}
		return fd, nil
	}}, logindPath, logindManager))
	require.NoError(t, conn.ExportMethodTable(map[string]any{"KillUnit": func(unit, _ string, signal int32) *dbus.Error {
		var n uint64
		data, err := os.ReadFile(filepath.Join(dir, "zz-keelson.conf"))
		if err == nil {
			_, err = fmt.Sscanf(string(data), "[Login]\nInhibitDelayMaxSec=%d", &n)
		}
		if err != nil || unit != "systemd-logind.service" || signal != 1 {
			return dbus.NewError("test.Failed", []any{fmt.Sprint(err, unit, signal)})
		}
		seconds.Store(n)
		return nil
	}}, "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager"))
	for _, name := range []string{"org.freedesktop.systemd1", logindName} {
		_, err := conn.RequestName(name, 0)
		require.NoError(t, err)
	}
	return locks
}

func TestLogind(t *testing.T) {
	connect := privateBus(t)
	n := newNode(t, runtimetest.New(runtimetest.Config{}))
	dir := n.restartWith(kubelet.Config{ShutdownGracePeriod: 30 * time.Second})
	require.Eventually(t, func() bool {
		for _, e := range controllertest.List(n.cp, kind.Event, "default") {
			if e.Reason == "GracefulShutdownUnavailable" && strings.Contains(e.Message, logindName) {
				return true
			}
		}
		return false
	}, time.Minute, 20*time.Millisecond, "the bus has no logind yet")
	conn := connect()
	locks := serveLogind(t, conn, dir)
	lock := <-locks

	forged := &dbus.Message{Type: dbus.TypeSignal, Body: []any{true}, Headers: map[dbus.HeaderField]dbus.Variant{
		dbus.FieldPath: dbus.MakeVariant(dbus.ObjectPath(logindPath)), dbus.FieldInterface: dbus.MakeVariant(logindManager),
		dbus.FieldMember: dbus.MakeVariant("PrepareForShutdown"), dbus.FieldDestination: dbus.MakeVariant(lock.holder),
		dbus.FieldSignature: dbus.MakeVariant(dbus.SignatureOf(true)),
	}}
	require.NoError(t, connect().Send(forged, nil).Err)
	n.run(podOf("web", serving))
	n.wait("web", ready)
	n.run(podOf("second", serving))
	n.wait("second", ready) // only logind's signal counts

	require.NoError(t, conn.Emit(logindPath, logindManager+".PrepareForShutdown", true))
	n.waitNode(func(node *corev1.Node) bool { return !controller.NodeReady(node) })
	require.NoError(t, lock.write.Close())
	_, err := io.ReadAll(lock.read)
	require.NoError(t, err)
	require.NoError(t, lock.read.Close())
	require.Equal(t, "Terminated", controllertest.Get(n.cp, kind.Pod, "default", "web").Status.Reason, "the lock is released after the status is written")

	require.NoError(t, conn.Emit(logindPath, logindManager+".PrepareForShutdown", false))
	lock = <-locks
	n.waitNode(controller.NodeReady)
	n.stop()
	require.NoError(t, lock.write.Close())
	require.NoError(t, lock.read.Close())
}
