package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/kubelet/logs"
)

// The limits of termination messages in bytes, as in Kubernetes: for the message that a container writes, and for the tail of its log that
// is used instead.
const (
	maxMessage    = 4 << 10
	maxLogMessage = 2 << 10
	maxLogLines   = 80
)

// messageFile returns the termination message file of one instance of a container, relative to the kubelet's root.
func messageFile(pod *corev1.Pod, container string, attempt uint32) string {
	return path.Join(podDir(string(pod.UID)), "containers", container, strconv.Itoa(int(attempt)))
}

// messageMount creates an empty, world-writable file to mount at a container's terminationMessagePath. It returns nil if there is no such
// path.
func (k *Kubelet) messageMount(pod *corev1.Pod, spec *corev1.Container, attempt uint32) (*runtimeapi.Mount, error) {
	if spec.TerminationMessagePath == "" {
		return nil, nil
	}
	file := messageFile(pod, spec.Name, attempt)
	if err := files.MkdirAllUnsyncedIn(k.root, path.Dir(file), 0o755); err != nil {
		return nil, err
	}
	if err := k.root.WriteFile(file, nil, 0o666); err != nil {
		return nil, err
	}
	if err := k.root.Chmod(file, 0o666); err != nil { // regardless of the umask
		return nil, err
	}
	return &runtimeapi.Mount{ContainerPath: spec.TerminationMessagePath, HostPath: filepath.Join(k.config.Root, filepath.FromSlash(file))}, nil
}

// lastWords adds the content of a terminated container's message file to its message. If the file is empty, the container failed and the
// pod requests it, the tail of the log is used instead. Both are read only once.
func (w *worker) lastWords(ctx context.Context, c *podstate.Container) {
	w.mu.Lock()
	pod := w.pod
	w.mu.Unlock()
	spec := podstate.ContainerNamed(pod, c.Name)
	if spec == nil {
		return
	}
	text, err := w.kubelet.message(messageFile(pod, c.Name, c.Attempt))
	if err != nil {
		text = fmt.Sprintf("Error on reading termination log %s: %v", spec.TerminationMessagePath, err)
	}
	if text == "" && c.ExitCode != 0 && spec.TerminationMessagePolicy == corev1.TerminationMessageFallbackToLogsOnError {
		lines, size := int64(maxLogLines), int64(maxLogMessage)
		var b strings.Builder
		if logs.Copy(ctx, &b, w.kubelet.opener(pod, c), logs.Options{Tail: &lines, Limit: &size}) == nil {
			text = b.String()
		}
	}
	if ctx.Err() != nil {
		return
	}
	c.Heard = true
	if text = strings.ToValidUTF8(text, "?"); text != "" && c.Message != "" {
		text = ": " + text
	}
	c.Message += text
}

// message returns the tail of a termination message file. A missing file counts as empty.
func (k *Kubelet) message(file string) (string, error) {
	text, err := readEnd(k.root, file, maxMessage)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(text), err
}

// readEnd reads the last bytes of a file that a container could write, and may have replaced with anything.
func readEnd(root *os.Root, file string, most int64) ([]byte, error) {
	info, err := root.Lstat(file)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("it is a %v, not a file", info.Mode().Type())
	}
	f, err := root.OpenFile(file, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	if now, err := f.Stat(); err != nil || !os.SameFile(info, now) { // it may now be a link to another pod's file
		return nil, errors.Join(errors.New("it is another file than a moment ago"), err)
	}
	text := make([]byte, min(info.Size(), most))
	n, err := f.ReadAt(text, info.Size()-int64(len(text)))
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return text[:n], err
}
