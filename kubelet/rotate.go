package kubelet

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// Rotated files have the log's name and the time of rotation, as in Kubernetes: 0.log.20260102-150405, with .gz once they are compressed.
const (
	rotateEvery = 10 * time.Second
	rotatedTime = "20060102-150405"
	compressed  = ".gz"
	unfinished  = ".tmp"
)

// rotateLogs keeps the logs of running containers below Config.ContainerLogMaxSize.
func (k *Kubelet) rotateLogs(ctx context.Context) {
	k.every(ctx, rotateEvery, func() {
		for _, w := range k.all() {
			pod, seen, _ := w.snapshot()
			for i := range seen.containers {
				c := &seen.containers[i]
				if c.State != podstate.StateRunning || ctx.Err() != nil {
					continue
				}
				log := path.Join(podLogDir(pod), logFile(c.Name, c.Attempt))
				if err := k.inLogs(func(root *os.Root) error { return k.rotate(ctx, root, log, c.ID) }); err != nil && ctx.Err() == nil {
					k.logger.Warn("rotate a log", zap.String("pod", pod.Namespace+"/"+pod.Name), zap.String("container", c.Name),
						zap.Error(err))
				}
			}
		}
		k.linkLogs()
	})
}

// every calls f periodically until ctx is done.
func (k *Kubelet) every(ctx context.Context, interval time.Duration, f func()) { //nolint:unparam // the callers' intervals are equal by chance
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			f()
		}
	}
}

// rotate starts a new file for a log that is full.
func (k *Kubelet) rotate(ctx context.Context, root *os.Root, log, id string) error {
	reopen := func() error {
		ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
		defer cancel()
		return k.runtime.ReopenContainerLog(ctx, id)
	}
	info, err := root.Lstat(log)
	if errors.Is(err, fs.ErrNotExist) {
		return reopen() // a kubelet exited between the two steps below
	}
	if err != nil || !info.Mode().IsRegular() || info.Size() < k.config.ContainerLogMaxSize {
		return err
	}
	files, err := rotated(root, log)
	if err != nil {
		return err
	}
	remove, pack := rotation(files, k.config.ContainerLogMaxFiles)
	for _, name := range remove {
		if err := root.Remove(name); err != nil {
			return err
		}
	}
	for _, name := range pack {
		if err := compress(root, name); err != nil {
			return fmt.Errorf("compress %s: %w", name, err)
		}
	}
	// The newest rotated file is not compressed: the runtime may still write to it, and readers may not have reached its end.
	earlier := rotatedName(log, files, time.Now())
	if err := root.Rename(log, earlier); err != nil {
		return err
	}
	if err := reopen(); err != nil {
		return errors.Join(err, root.Rename(earlier, log))
	}
	return nil
}

// rotatedName names the next rotated file of a log. The name sorts after all existing ones, even if the clock has been set back.
func rotatedName(log string, existing []string, now time.Time) string {
	at := now.UTC().Truncate(time.Second)
	for _, name := range existing {
		stamp, _, _ := strings.Cut(strings.TrimPrefix(name, log+"."), ".")
		if t, err := time.Parse(rotatedTime, stamp); err == nil && !t.Before(at) {
			at = t.Add(time.Second)
		}
	}
	return log + "." + at.Format(rotatedTime)
}

// rotated lists the rotated files of a log.
func rotated(root *os.Root, log string) ([]string, error) {
	entries, err := fs.ReadDir(root.FS(), path.Dir(log))
	var out []string
	for _, e := range entries {
		if name := path.Join(path.Dir(log), e.Name()); strings.HasPrefix(name, log+".") {
			out = append(out, name)
		}
	}
	return out, err
}

// rotation plans the cleanup before a log is rotated, so that at most the given number of files remains. It returns the files to remove,
// which are too old or left over from an interrupted compression, and the files to compress.
func rotation(files []string, most int) (remove, compress []string) {
	var keep []string
	for _, name := range files {
		if strings.HasSuffix(name, unfinished) || slices.Contains(files, name+compressed) {
			remove = append(remove, name)
		} else {
			keep = append(keep, name)
		}
	}
	slices.Sort(keep)
	old := max(len(keep)-max(most-2, 0), 0)
	remove = append(remove, keep[:old]...)
	for _, name := range keep[old:] {
		if !strings.HasSuffix(name, compressed) {
			compress = append(compress, name)
		}
	}
	return remove, compress
}

// compress replaces a file with a compressed copy.
func compress(root *os.Root, name string) error {
	from, err := root.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }()
	to, err := root.OpenFile(name+unfinished, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o640)
	if err != nil {
		return err
	}
	_ = to.Chmod(0o640) // regardless of the umask; some file systems have fixed modes
	packer := gzip.NewWriter(to)
	_, err = io.Copy(packer, from)
	if err = errors.Join(err, packer.Close(), to.Sync(), to.Close()); err != nil {
		return errors.Join(err, root.Remove(name+unfinished))
	}
	if err := root.Rename(name+unfinished, name+compressed); err != nil {
		return err
	}
	return root.Remove(name)
}

// removeLog removes the files of a container's log.
func (k *Kubelet) removeLog(pod *corev1.Pod, c *podstate.Container) error {
	log := path.Join(podLogDir(pod), logFile(c.Name, c.Attempt))
	var errs []error
	err := k.inLogs(func(root *os.Root) error {
		files, err := rotated(root, log)
		for _, name := range append(files, log) {
			if err := root.Remove(name); !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, err)
			}
		}
		return err
	})
	if !errors.Is(err, fs.ErrNotExist) {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
