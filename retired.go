package keelson

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/process"
)

// configuredFile is in the directory of each node that Config.Nodes gave a process runtime. A node that is left out at a later start has
// pods that nobody else looks for; one that joins by NewNode has no such file, and is waited for.
const configuredFile = "configured"

// retired is a node that Config.Nodes has no more, or has with another runtime: all that is left to do is to end its pods.
type retired struct {
	*Node
	mark string
	done chan struct{} // closed when its directory is free again
}

// noteConfigured says in a node's directory that the node is of Config.Nodes and has a process runtime.
func (c *Cluster) noteConfigured(name string) error {
	if c.cfg.DataDir == "" {
		return nil // nobody comes back to it
	}
	mark := filepath.Join(c.dir, "nodes", name, configuredFile)
	if _, err := os.Stat(mark); err == nil {
		return nil
	}
	return files.ReplacePath(mark, nil, 0o600)
}

// findRetired opens what nodes of earlier starts have left. One that can't be opened is reported and stays.
func (c *Cluster) findRetired() map[string]*retired {
	if c.cfg.DataDir == "" {
		return nil
	}
	stays := make(map[string]bool)
	for _, n := range c.cfg.Nodes {
		stays[n.Name] = n.Runtime == nil
	}
	dirs, err := os.ReadDir(filepath.Join(c.dir, "nodes"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.log.Error("cannot list the nodes of earlier starts; pods of nodes that were removed from Config.Nodes may still run", zap.Error(err))
	}
	out := make(map[string]*retired)
	for _, entry := range dirs {
		name := entry.Name()
		dir := filepath.Join(c.dir, "nodes", name)
		mark := filepath.Join(dir, configuredFile)
		if _, err := os.Stat(mark); err != nil || stays[name] {
			continue
		}
		n := &Node{name: name, log: c.log.Named("node").With(zap.String("node", name))}
		var err error
		if n.own, err = process.New(process.Config{Root: filepath.Join(dir, "runtime"), Logger: n.log}); err == nil {
			n.runtime = n.own
			standard, root, _ := storedLayout(dir) // the kubelet reports a directory that it cannot use
			n.kubelet, err = kubelet.New(c.core.Server.Client(nodeUser(name)), n.runtime, kubelet.Config{NodeName: name, Root: root, StandardLayout: standard, Logger: n.log})
		}
		if err != nil {
			n.log.Error("cannot open a node that was removed from Config.Nodes; its pods may still run", zap.Error(err))
			_ = n.Close()
			continue
		}
		out[name] = &retired{Node: n, mark: mark, done: make(chan struct{})}
	}
	return out
}

// run ends the pods. What it does not come to, the next start does.
func (r *retired) run(ctx context.Context) {
	defer close(r.done)
	pods, err := r.runtime.ListPodSandbox(ctx, nil)
	if err == nil && len(pods) > 0 {
		r.log.Warn("stopping the pods of a node that was removed from Config.Nodes", zap.Int("pods", len(pods)))
		err = r.StopPods(ctx)
	}
	if err = errors.Join(err, r.Close()); err == nil {
		err = os.Remove(r.mark)
	}
	if err != nil {
		r.log.Error("cannot stop the pods of a node that was removed from Config.Nodes; they may still run", zap.Error(err))
	}
}

// rejoin waits until a node that was in Config.Nodes at an earlier start may be had by NewNode.
func (c *Cluster) rejoin(ctx context.Context, name string) error {
	r := c.retired[name]
	if r == nil {
		return nil
	}
	select {
	case <-r.done:
		if err := os.Remove(r.mark); !errors.Is(err, fs.ErrNotExist) { // its pods could not be ended: they are the new agent's now
			return err
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
