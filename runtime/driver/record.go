package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/files"
)

const (
	recordVersion = 1
	recordSuffix  = ".pod.json"

	created = runtimeapi.ContainerState_CONTAINER_CREATED
	running = runtimeapi.ContainerState_CONTAINER_RUNNING
	exited  = runtimeapi.ContainerState_CONTAINER_EXITED
)

// podRecord is the state of a sandbox, and the content of Config.Dir/ID.pod.json. A published record is never modified.
type podRecord struct {
	Version    int                          `json:"version"`
	ID         string                       `json:"id"`
	Config     *runtimeapi.PodSandboxConfig `json:"config"`
	CreatedAt  int64                        `json:"createdAt"`
	Address    netip.Addr                   `json:"address,omitzero"`
	Stopped    bool                         `json:"stopped,omitempty"`
	Containers []containerRecord            `json:"containers,omitempty"`
}

type containerRecord struct {
	ID     string                      `json:"id"`
	Config *runtimeapi.ContainerConfig `json:"config"`
	State  runtimeapi.ContainerState   `json:"state"`
	// Starting is saved before the driver is called, so that a crash cannot leave an unrecorded task.
	Starting   bool   `json:"starting,omitempty"`
	CreatedAt  int64  `json:"createdAt"`
	StartedAt  int64  `json:"startedAt,omitempty"`
	FinishedAt int64  `json:"finishedAt,omitempty"`
	ExitCode   int32  `json:"exitCode,omitempty"`
	Reason     string `json:"reason,omitempty"`
	Message    string `json:"message,omitempty"`
	Usage      usage  `json:"usage,omitzero"` // once it has exited

	lost bool // see killLost; it is not saved, since the next process recovers the task
}

// state returns the state that CRI reports.
func (c *containerRecord) state() runtimeapi.ContainerState {
	if c.lost && c.State == running {
		return runtimeapi.ContainerState_CONTAINER_UNKNOWN
	}
	return c.State
}

func (p *podRecord) container(id string) *containerRecord {
	if i := slices.IndexFunc(p.Containers, func(c containerRecord) bool { return c.ID == id }); i >= 0 {
		return &p.Containers[i]
	}
	return nil
}

func (c *containerRecord) exit(code int32, reason, message string) {
	c.State, c.Starting, c.FinishedAt = exited, false, max(time.Now().UnixNano(), c.StartedAt)
	c.ExitCode, c.Reason, c.Message = code, reason, message
}

// save makes a record durable.
func (r *Runtime) save(record *podRecord) error {
	if r.config.Dir == "" {
		return nil
	}
	content, err := json.Marshal(record)
	if err == nil {
		err = files.ReplacePath(r.recordPath(record.ID), content, 0o600) // the environment can hold secrets
	}
	if err != nil {
		return status.Errorf(codes.Internal, "save the state of sandbox %s: %v", record.ID, err)
	}
	return nil
}

func (r *Runtime) deleteRecord(id string) error {
	if r.config.Dir == "" {
		return nil
	}
	if err := os.Remove(r.recordPath(id)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return status.Errorf(codes.Internal, "remove the state of sandbox %s: %v", id, err)
	}
	return nil
}

func (r *Runtime) recordPath(id string) string { return filepath.Join(r.config.Dir, id+recordSuffix) }

// restore reads Config.Dir and recovers the tasks of its pods.
func (r *Runtime) restore(ctx context.Context) error {
	if r.config.Dir == "" {
		return nil
	}
	if err := files.MkdirAll(r.config.Dir, 0o700); err != nil {
		return fmt.Errorf("create Config.Dir: %w", err)
	}
	entries, err := os.ReadDir(r.config.Dir)
	if err != nil {
		return fmt.Errorf("read Config.Dir: %w", err)
	}
	for _, entry := range entries {
		id, ok := strings.CutSuffix(entry.Name(), recordSuffix)
		if !ok {
			continue
		}
		path := r.recordPath(id)
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		record := &podRecord{}
		err = json.Unmarshal(content, record)
		if record.Version > recordVersion {
			return fmt.Errorf("%s has format version %d, but this binary reads only up to %d: use a newer binary", path, record.Version,
				recordVersion)
		}
		if err != nil || record.ID != id || record.Config.GetMetadata() == nil {
			r.config.Logger.Warn("ignoring a corrupt pod record: its pod starts again, and its old tasks are not recovered",
				zap.String("file", path), zap.Error(err))
			continue
		}
		if err := r.restorePod(ctx, record); err != nil {
			return err
		}
	}
	return nil
}

func (r *Runtime) restorePod(ctx context.Context, record *podRecord) error {
	p := newPod(record)
	r.mu.Lock()
	r.pods[record.ID] = p
	for _, c := range record.Containers {
		r.owners[c.ID] = p
	}
	r.mu.Unlock()
	var lost, recovered bool
	for _, c := range record.Containers {
		if c.State != running && !c.Starting {
			continue
		}
		t, err := r.recoverTask(ctx, record, &c)
		switch {
		case errors.Is(err, ErrNotFound):
			lost = true
			r.note(p, c.ID, stoppedEvent, func(next *podRecord) {
				next.container(c.ID).exit(codeUnknown, "Unknown", "the container was lost while the runtime was not running")
			})
		case err != nil:
			return fmt.Errorf("recover container %s of pod %s/%s: %w", c.Config.GetMetadata().GetName(), record.Config.Metadata.Namespace, record.Config.Metadata.Name, err)
		default:
			recovered = true
			r.supervise(p, c.ID, t)
		}
	}
	if lost && !recovered { // as after a reboot: the kubelet creates a new sandbox and runs the init containers again
		r.note(p, record.ID, stoppedEvent, func(next *podRecord) { next.Stopped = true })
	}
	if r.addresses != nil && record.Address.IsValid() && !p.record.Load().Stopped {
		r.addresses.Claim(record.Address)
	}
	return nil
}

func (r *Runtime) recoverTask(ctx context.Context, record *podRecord, c *containerRecord) (*task, error) {
	recoverer, ok := r.driver.(Recoverer)
	if !ok {
		return nil, ErrNotFound
	}
	return r.newTask(ctx, record, c, recoverer.Recover)
}
