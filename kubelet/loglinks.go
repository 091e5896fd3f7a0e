package kubelet

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// linkName has the form POD_NAMESPACE_CONTAINER-ID.log, which log collectors parse. It is shortened to fit a directory entry.
func linkName(pod *corev1.Pod, container, id string) string {
	name := pod.Name + "_" + pod.Namespace + "_" + container + "-" + id
	return name[:min(len(name), 255-len(".log"))] + ".log"
}

// linkLog links the log of a container that has just started, so that collectors also find short-lived ones.
func (k *Kubelet) linkLog(pod *corev1.Pod, container string, attempt uint32, id string) {
	if k.config.LogLinks != "" && files.MkdirAllUnsynced(k.config.LogLinks, 0o755) == nil { // linkLogs retries and reports errors
		_ = os.Symlink(k.logPath(pod, logFile(container, attempt)), filepath.Join(k.config.LogLinks, linkName(pod, container, id)))
	}
}

// linkLogs adds the missing links to Config.LogLinks and removes those of deleted logs.
func (k *Kubelet) linkLogs() {
	if k.config.LogLinks == "" {
		return
	}
	want := map[string]string{}
	for _, w := range k.all() {
		pod, seen, _ := w.snapshot()
		for i := range seen.containers {
			if c := &seen.containers[i]; c.State != podstate.StateCreated {
				want[linkName(pod, c.Name, c.ID)] = k.logPath(pod, logFile(c.Name, c.Attempt))
			}
		}
	}
	if err := link(k.config.LogLinks, k.config.podLogs(), want); err != nil {
		k.logger.Warn("link logs", zap.Error(err))
	}
}

// link creates the wanted links in dir, and removes other links that point to a missing file below target.
func link(dir, target string, want map[string]string) error {
	if err := files.MkdirAllUnsynced(dir, 0o755); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range entries {
		name := filepath.Join(dir, e.Name())
		to, err := os.Readlink(name)
		if err != nil || !strings.HasPrefix(to, target+string(filepath.Separator)) {
			continue
		}
		if _, err := os.Lstat(to); want[e.Name()] != to && errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, os.Remove(name))
		}
	}
	for name, to := range want {
		if err := os.Symlink(to, filepath.Join(dir, name)); !errors.Is(err, fs.ErrExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
