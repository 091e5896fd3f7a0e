package kubelet

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/files"
)

// The paths of Config.StandardLayout.
const (
	standardRoot     = "/var/lib/kubelet"
	standardPodLogs  = "/var/log/pods"
	standardLogLinks = "/var/log/containers"
)

// ownerFile, in a root with the standard layout, holds the name of the node that the root belongs to.
const ownerFile = "keelson-node"

// completeLayout fills in the kubelet's directories and makes them absolute.
func (c *Config) completeLayout() error {
	if c.StandardLayout {
		c.Root, c.PodLogsDir, c.LogLinks = cmp.Or(c.Root, standardRoot), cmp.Or(c.PodLogsDir, standardPodLogs), cmp.Or(c.LogLinks, standardLogLinks)
	}
	if c.Root == "" {
		return errors.New("kubelet: Config.Root is required: the directory for volumes and logs")
	}
	var err error
	if c.Root, err = filepath.Abs(c.Root); err != nil {
		return fmt.Errorf("kubelet: Config.Root: %w", err)
	}
	if c.PodLogsDir, err = filepath.Abs(c.podLogs()); err != nil {
		return fmt.Errorf("kubelet: Config.PodLogsDir: %w", err)
	}
	return nil
}

func (c *Config) podLogs() string { return cmp.Or(c.PodLogsDir, c.privateLogs()) }

// privateLogs is the log directory that no other kubelet uses. Every Kubernetes kubelet uses /var/log/pods, whatever its root is.
func (c *Config) privateLogs() string { return filepath.Join(c.Root, "logs") }

// claimRoot marks a root with the standard layout as this node's. A kubelet deletes the volumes of pods that it does not know, so it must
// never use the directories of another kubelet, even a stopped one.
func (c *Config) claimRoot() error {
	if !c.StandardLayout {
		return nil
	}
	const advice = "only one kubelet on a machine can have the standard layout: turn it off for this node, or remove the other node and its directory"
	file := filepath.Join(c.Root, ownerFile)
	owner, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		if pods, _ := os.ReadDir(filepath.Join(c.Root, "pods")); len(pods) > 0 {
			return fmt.Errorf("kubelet: %s holds the pods of another kubelet; %s", c.Root, advice)
		}
		if err = files.MkdirAll(c.Root, 0o755); err == nil {
			err = files.CreatePath(file, []byte(c.NodeName+"\n"), 0o644)
		}
		if err == nil || errors.Is(err, fs.ErrExist) {
			owner, err = os.ReadFile(file)
		}
	}
	if err != nil {
		return fmt.Errorf("kubelet: the standard layout needs write access to %s: %w", c.Root, err)
	}
	if name := strings.TrimSpace(string(owner)); name != c.NodeName {
		return fmt.Errorf("kubelet: %s belongs to node %s; %s", c.Root, name, advice)
	}
	unlock, err := lockRoot(c.Root) // a node of another cluster may have the same name
	if err != nil {
		return fmt.Errorf("kubelet: %w", err)
	}
	unlock()
	return nil
}

// lockRoot keeps a second kubelet out of dir. Where there are no locks, the owner file still keeps other nodes out.
func lockRoot(dir string) (unlock func(), err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if unlock, err = files.Lock(f); err != nil {
		return nil, fmt.Errorf("another kubelet is running in %s: only one on a machine can have the standard layout", dir)
	}
	return unlock, nil
}

// openRoot creates and opens the kubelet's root directory. With the standard layout it stays locked until release is called.
func (k *Kubelet) openRoot() (root *os.Root, release func(), err error) {
	dir := k.config.Root
	if err := files.MkdirAll(dir, 0o755); err != nil {
		return nil, nil, err
	}
	unlock := func() {}
	if k.config.StandardLayout {
		for _, logs := range []string{k.config.PodLogsDir, k.config.LogLinks} { // log collectors mount them
			if err := files.MkdirAllUnsynced(logs, 0o755); err != nil {
				return nil, nil, err
			}
		}
		if unlock, err = lockRoot(dir); err != nil {
			return nil, nil, err
		}
		if k.remote && dir == standardRoot {
			k.shareRoot()
		}
	}
	if root, err = os.OpenRoot(dir); err != nil {
		unlock()
		return nil, nil, err
	}
	return root, func() {
		_ = root.Close() // nothing is written through the descriptor itself
		unlock()
	}, nil
}

func podDir(uid string) string { return path.Join("pods", uid) }

// dir returns the directory, relative to the root, of a volume whose files the kubelet itself creates.
func (v *volumes) dir(pod *corev1.Pod, vol *corev1.Volume) string {
	plugin := ""
	switch {
	case !v.standard:
	case vol.ConfigMap != nil:
		plugin = "kubernetes.io~configmap"
	case vol.Secret != nil:
		plugin = "kubernetes.io~secret"
	case vol.DownwardAPI != nil:
		plugin = "kubernetes.io~downward-api"
	case vol.Projected != nil:
		plugin = "kubernetes.io~projected"
	default:
		plugin = "kubernetes.io~empty-dir"
	}
	return path.Join(podDir(string(pod.UID)), "volumes", plugin, vol.Name)
}
