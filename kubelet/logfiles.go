package kubelet

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/kubelet/logs"
)

// podLogDir is the directory of a pod's logs, relative to Config.PodLogsDir.
func podLogDir(pod *corev1.Pod) string { return pod.Namespace + "_" + pod.Name + "_" + string(pod.UID) }

// logFile is the log of one instance of a container, relative to podLogDir.
func logFile(container string, attempt uint32) string {
	return path.Join(container, strconv.Itoa(int(attempt))+".log")
}

// logPath is the absolute path of a pod's log directory, or of a name in it.
func (k *Kubelet) logPath(pod *corev1.Pod, name string) string {
	return filepath.Join(k.config.podLogs(), podLogDir(pod), filepath.FromSlash(name))
}

// inLogs calls f with Config.PodLogsDir. The directory is not kept open, because administrators delete it to free space.
func (k *Kubelet) inLogs(f func(*os.Root) error) error {
	root, err := os.OpenRoot(k.config.podLogs())
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	return f(root)
}

// makeLogDir creates a pod's log directory and, unless container is empty, that container's.
func (k *Kubelet) makeLogDir(pod *corev1.Pod, container string) error {
	// The directory tells the next kubelet that the logs are this node's.
	if err := files.MkdirAllUnsyncedIn(k.root, podDir(string(pod.UID)), 0o755); err != nil {
		return err
	}
	if err := files.MkdirAllUnsynced(k.config.podLogs(), 0o755); err != nil {
		return err
	}
	return k.inLogs(func(root *os.Root) error {
		return files.MkdirAllUnsyncedIn(root, path.Join(podLogDir(pod), container), 0o755)
	})
}

// logRoom returns the bytes and inodes used by the logs of a container, or of the whole pod if container is empty.
func (k *Kubelet) logRoom(pod *corev1.Pod, container string) (size, count uint64) {
	_ = k.inLogs(func(root *os.Root) error { // no directory, no logs
		size, count = roomIn(root, path.Join(podLogDir(pod), container))
		return nil
	})
	return size, count
}

// removePodLogs removes the logs of all pods for which match returns true.
func (k *Kubelet) removePodLogs(match func(types.UID) bool) error {
	entries, err := os.ReadDir(k.config.podLogs())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if parts := strings.Split(e.Name(), "_"); len(parts) == 3 && match(types.UID(parts[2])) {
			err = errors.Join(err, files.RemoveAll(filepath.Join(k.config.podLogs(), e.Name())))
		}
	}
	return err
}

// opener returns a function that opens a container's log.
//
// cri-dockerd makes the log a symbolic link to Docker's own file, which is named after the container. No other link is followed:
// a pod that can write to the log directory could otherwise read any file on the node through its own log.
func (k *Kubelet) opener(pod *corev1.Pod, c *podstate.Container) func() (logs.File, error) {
	name, id := path.Join(podLogDir(pod), logFile(c.Name, c.Attempt)), c.ID
	return func() (f logs.File, err error) {
		err = k.inLogs(func(root *os.Root) error {
			if to, err := root.Readlink(name); err == nil && filepath.IsAbs(to) && filepath.Base(to) == id+"-json.log" {
				docker, err := os.OpenRoot(filepath.Dir(to))
				if err != nil {
					return err
				}
				defer func() { _ = docker.Close() }()
				f, err = openLog(docker, filepath.Base(to))
				return err
			}
			f, err = openLog(root, name)
			return err
		})
		return f, err
	}
}

func openLog(root *os.Root, name string) (logs.File, error) {
	info, err := root.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("log %s is a %v, not a file", name, info.Mode().Type())
	}
	f, err := root.Open(name)
	if err != nil {
		return nil, err
	}
	return f, nil
}
