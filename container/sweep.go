package container

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/files"
)

// sweep removes the sandboxes and files of runs that are neither under way nor to be adopted. It fails only if the runtime is down.
func (e *engine) sweep(ctx context.Context) error {
	for workDir := range e.prepared.Range {
		if _, err := os.Stat(workDir.(string)); err != nil { // the unit has gone without a start
			e.prepared.Delete(workDir)
		}
	}
	sandboxes, err := e.sandboxes(ctx, "")
	if err != nil {
		return err
	}
	entries, _ := os.ReadDir(filepath.Join(e.Dir, "runs")) // it need not exist
	unused := map[string][]*runtimeapi.PodSandbox{}
	for _, entry := range entries {
		unused[entry.Name()] = nil
	}
	for _, s := range sandboxes {
		unused[s.Labels[runLabel]] = append(unused[s.Labels[runLabel]], s)
	}
	maps.DeleteFunc(unused, func(id string, _ []*runtimeapi.PodSandbox) bool {
		_, active := e.runs.Load(id)
		return active || e.Recorded(id)
	})
	var removing sync.WaitGroup
	errs := make([]error, len(unused))
	ids := slices.Collect(maps.Keys(unused))
	for i, id := range ids {
		removing.Go(func() { errs[i] = e.removeLeftover(ctx, id, unused[id]) })
	}
	removing.Wait()
	var remaining []string
	for i, err := range errs {
		if err == nil {
			continue
		}
		if err := e.checkHealth(ctx); err != nil {
			return err
		}
		e.Logger.Error("cannot stop a container; its unit and all units with devices wait", zap.String("run", ids[i]), zap.Error(err))
		remaining = append(remaining, ids[i])
	}
	e.Swept(remaining)
	return nil
}

// removeLeftover returns an error only if a container of the run may still be running. The next sweep repeats the rest.
func (e *engine) removeLeftover(ctx context.Context, runID string, sandboxes []*runtimeapi.PodSandbox) error {
	for _, s := range sandboxes {
		containers, err := e.rt.ListContainers(ctx, &runtimeapi.ContainerFilter{PodSandboxId: s.Id})
		if err != nil {
			return err
		}
		grace, _ := strconv.ParseInt(s.Annotations[graceAnnotation], 10, 32)
		for _, c := range containers {
			if c.State == runtimeapi.ContainerState_CONTAINER_EXITED {
				continue
			}
			e.Logger.Warn("the agent did not stop cleanly; stopping a unit's container", zap.String("unit", s.Metadata.GetName()))
			one, cancel := context.WithTimeout(ctx, time.Duration(grace)*time.Second+callTimeout)
			err := e.rt.StopContainer(one, c.Id, grace)
			if cancel(); ignoreNotFound(err) != nil {
				return err
			}
		}
	}
	e.remove(ctx, runID)
	return nil
}

// remove removes the sandboxes of a run, and then its files.
func (e *engine) remove(ctx context.Context, runID string) {
	err := e.removeSandboxes(ctx, runID)
	if err == nil && runID != "" {
		err = e.removeFiles(ctx, runID)
	}
	if err != nil {
		e.Logger.Warn("cannot remove a container; retrying later", zap.String("run", runID), zap.Error(err))
	}
}

func (e *engine) removeSandboxes(ctx context.Context, runID string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	sandboxes, err := e.sandboxes(ctx, runID)
	for _, s := range sandboxes {
		if s.Labels[runLabel] != runID {
			continue
		}
		if err := e.rt.StopPodSandbox(ctx, s.Id); ignoreNotFound(err) != nil {
			return err
		}
		if err := e.rt.RemovePodSandbox(ctx, s.Id); ignoreNotFound(err) != nil {
			return err
		}
	}
	return err
}

// removeFiles removes the firewall rules and the directory of a run. If the rules stay, so does their record, for the next sweep. The other
// files go anyway, since they may hold Secrets.
func (e *engine) removeFiles(ctx context.Context, runID string) error {
	dir := e.runDir(runID)
	err := e.removeGuard(ctx, runID)
	if err == nil {
		return files.RemoveAll(dir)
	}
	entries, _ := os.ReadDir(dir) // the next sweep tries again
	for _, entry := range entries {
		if entry.Name() != guardFile {
			err = errors.Join(err, files.RemoveAll(filepath.Join(dir, entry.Name())))
		}
	}
	return err
}

// sandboxes returns the sandboxes of a run, or of all if runID is empty.
func (e *engine) sandboxes(ctx context.Context, runID string) ([]*runtimeapi.PodSandbox, error) {
	return e.rt.ListPodSandbox(ctx, &runtimeapi.PodSandboxFilter{LabelSelector: e.labels(runID)})
}

func (e *engine) labels(runID string) map[string]string {
	labels := map[string]string{ownerLabel: e.owner}
	if runID != "" {
		labels[runLabel] = runID
	}
	return labels
}

func (e *engine) runDir(runID string) string {
	return filepath.Join(e.Dir, "runs", filepath.Base(runID))
}

func ignoreNotFound(err error) error {
	if status.Code(err) == codes.NotFound {
		return nil
	}
	return err
}
