package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/kubelet"
)

// node is the machine of a joined node. Its runtime and directory outlive the kubelet's process.
type node struct {
	sim             *simulation
	name, host, dir string
	servers         []string // as configured when the node first joined
	runtime         *nodeRuntime
	running         *process
}

func newNode(s *simulation, number int) *node {
	n := &node{sim: s, name: fmt.Sprint("node-", number), host: fmt.Sprint("10.0.1.", number)}
	n.dir, n.runtime = filepath.Join(s.dir, n.name), newRuntime(s, number)
	for _, p := range s.planes() {
		n.servers = append(n.servers, "https://"+net.JoinHostPort(p.host, apiPort))
	}
	return n
}

// start starts the kubelet unless it runs. After the first time, that must work without a response from the cluster.
func (n *node) start() {
	if n.running != nil {
		return
	}
	proc := n.sim.newProcess(n.name, n.host)
	joined, err := n.join(proc, startBound)
	if !n.sim.must(n.name+" does not start", err) {
		proc.cancel()
		return
	}
	n.running = proc
	go proc.run(func(ctx context.Context) error { return errors.Join(joined.Run(ctx), joined.Close()) })
}

// abortJoin begins to join the cluster, and gives up after the timeout.
func (n *node) abortJoin(timeout time.Duration) {
	proc := n.sim.newProcess(n.name, n.host)
	defer proc.cancel()
	joined, err := n.join(proc, timeout)
	n.sim.notef("%s gives up joining: %v", n.name, err)
	proc.sockets.kill(false)
	if err == nil {
		n.sim.must("close "+n.name, joined.Close())
	}
}

func (n *node) join(proc *process, timeout time.Duration) (*keelson.Node, error) {
	s := n.sim
	ctx, cancel := context.WithTimeout(proc.ctx, timeout)
	defer cancel()
	return keelson.Join(ctx, keelson.JoinConfig{
		Servers: n.servers, CAHash: s.caHash, Token: s.joinToken, DataDir: n.dir, Logger: s.logger(n.name),
		Dial: proc.sockets.dial, Listener: proc.sockets.listen(kubeletPort),
		Node: keelson.NodeConfig{Name: n.name, Runtime: n.runtime, Kubelet: kubelet.Config{
			Address:  n.host,
			Capacity: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("8"), corev1.ResourceMemory: resource.MustParse("16Gi")},
		}},
	})
}

// stop shuts the kubelet down gracefully. Its containers keep running.
func (n *node) stop() {
	if n.running != nil {
		n.sim.notef("%s shuts down", n.name)
		n.running.stop()
		n.running = nil
	}
}

// crash kills the kubelet. Its containers keep running.
func (n *node) crash(powerLoss bool) {
	if n.running == nil {
		return
	}
	n.sim.notef("%s crashes (power loss: %t)", n.name, powerLoss)
	var wasDown bool
	n.running.crash(n.dir, powerLoss, func() { wasDown = n.runtime.down.Swap(true) })
	n.runtime.down.Store(wasDown)
	n.running = nil
}

// powerOff kills the kubelet and all containers, and loses unsynced files.
func (n *node) powerOff() {
	n.crash(true)
	forget := n.sim.rand.IntN(2) == 0
	n.sim.notef("%s loses its containers (the runtime forgets them: %t)", n.name, forget)
	n.runtime.reboot(forget)
	n.sim.must("damage files", filepath.WalkDir(n.dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || !unsynced(filepath.ToSlash(path)) {
			return err
		}
		n.sim.count(fileLost, 1)
		if forget {
			return os.Remove(path)
		}
		return os.Truncate(path, 0)
	}))
}

// unsynced reports whether the kubelet writes a file without syncing it, because it can write it again.
func unsynced(path string) bool {
	_, inPod, _ := strings.Cut(path, "/kubelet/pods/")
	return strings.Contains(inPod, "/volumes/") || strings.HasSuffix(inPod, "/etc-hosts")
}

// copyTree copies a directory with its permissions and symbolic links.
func copyTree(to, from string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		target := to + strings.TrimPrefix(path, from)
		switch {
		case d.Type() == fs.ModeSymlink:
			link, err := os.Readlink(path)
			if err != nil {
				return err
			}
			return os.Symlink(link, target)
		case d.IsDir():
			err = os.Mkdir(target, 0o700)
		default:
			var data []byte
			if data, err = os.ReadFile(path); err == nil {
				err = os.WriteFile(target, data, 0o600)
			}
		}
		return errors.Join(err, os.Chmod(target, info.Mode()), os.Chtimes(target, time.Time{}, info.ModTime()))
	})
}
