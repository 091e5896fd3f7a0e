package kubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
)

// exitInterrupted replaces the exit code 0 of a container that StopPods terminated: 128 + SIGTERM.
const exitInterrupted = 143

// recall returns the runtime's containers together with those that were known before and that it has forgotten. These appear as
// exited, so that restart policies, restart counts and the pod's phase do not depend on what the runtime remembers.
func recall(s sight, known []podstate.Container, now time.Time) []podstate.Container {
	out := slices.Clone(s.containers)
	for _, k := range known {
		if k.State == podstate.StateCreated {
			continue
		}
		i := slices.IndexFunc(out, func(c podstate.Container) bool { return c.ID == k.ID })
		if i < 0 {
			if slices.ContainsFunc(s.containers,
				func(c podstate.Container) bool { return c.Name == k.Name && c.Live() && c.Attempt <= k.Attempt }) {
				continue // it must not displace a running instance
			}
			if k.Lost = true; k.Live() {
				k.Vanish(now)
			}
			out = append(out, k)
			continue
		}
		// After a power cut the runtime's own record may be older than the kubelet's.
		c := &out[i]
		c.Interrupted, c.Replaced = c.Interrupted || k.Interrupted, k.Replaced
		exitRecorded := k.State == podstate.StateExited && k.Reason != podstate.ReasonLost
		switch {
		case c.State == podstate.StateRunning:
		case exitRecorded && (c.State != podstate.StateExited || c.ExitCode != k.ExitCode):
			k.Sandbox, k.Lost = c.Sandbox, c.Lost
			*c = k
		case c.State == podstate.StateCreated &&
			!slices.ContainsFunc(s.sandboxes, func(sb podstate.Sandbox) bool { return sb.ID == c.Sandbox && sb.Ready }):
			c.Started = k.Started
			c.Vanish(now)
		}
	}
	sortContainers(out)
	return out
}

// sortContainers orders the instances of each container by attempt. Creation times only break ties: the clock may have been set back.
func sortContainers(list []podstate.Container) {
	slices.SortFunc(list, func(a, b podstate.Container) int {
		return cmp.Or(cmp.Compare(a.Attempt, b.Attempt), a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
	})
}

// reportedContainers returns the containers that a pod's status shows as running or terminated.
func reportedContainers(st *corev1.PodStatus) []podstate.Container {
	var out []podstate.Container
	for _, cs := range slices.Concat(st.InitContainerStatuses, st.ContainerStatuses, st.EphemeralContainerStatuses) {
		_, id, _ := strings.Cut(cs.ContainerID, "://")
		c := podstate.Container{ID: id, Name: cs.Name, Attempt: uint32(max(cs.RestartCount, 0)), Image: cs.Image, ImageID: cs.ImageID}
		if r := cs.State.Running; r != nil {
			c.State, c.Started = podstate.StateRunning, r.StartedAt.Time
		} else if t := cs.State.Terminated; t != nil {
			c.State, c.Started, c.Finished = podstate.StateExited, t.StartedAt.Time, t.FinishedAt.Time
			c.ExitCode, c.Reason, c.Message, c.Heard = t.ExitCode, t.Reason, t.Message, true
		}
		if id != "" && c.State != podstate.StateCreated {
			out = append(out, c)
		}
	}
	return out
}

// history merges a pod's record with its status in the API. Either may be the newer one.
func history(stored *podstate.Observed, st *corev1.PodStatus) []podstate.Container {
	out := slices.DeleteFunc(slices.Clone(stored.Containers), func(c podstate.Container) bool {
		cs := podstate.StatusOf(st, c.Name)
		return cs != nil && int64(c.Attempt) < int64(cs.RestartCount)
	})
	for _, c := range reportedContainers(st) {
		switch i := slices.IndexFunc(out, func(o podstate.Container) bool { return o.ID == c.ID }); {
		case c.Attempt < stored.Attempts[c.Name]: // removed so that all containers restart
		case i < 0:
			out = append(out, c)
		case out[i].Live() && !c.Live():
			c.Sandbox, c.Interrupted = out[i].Sandbox, out[i].Interrupted
			out[i] = c
		}
	}
	return out
}

// restore returns the pod's containers as earlier kubelets recorded them. s is the runtime's state.
func (w *worker) restore(d *podstate.Desired, s sight) []podstate.Container {
	stored, err := loadRecord(w.kubelet.root, string(w.uid))
	maps.Copy(w.observed.Attempts, stored.Attempts)
	w.recorded = recordKey(d.Pod, stored.Containers)
	known := history(&stored, &d.Pod.Status)
	if err == nil {
		return known
	}
	w.kubelet.logger.Warn("ignoring a pod's unreadable record", zap.String("pod", d.Pod.Namespace+"/"+d.Pod.Name), zap.Error(err))
	if podstate.RunsOnce(d.Pod) && !d.Over() && len(known)+len(s.containers) == 0 {
		d.Failed = &podstate.Failure{
			Reason: podstate.ReasonLost, Message: "The pod may have run already, and its restartPolicy is Never: " + err.Error(),
		}
		w.mu.Lock()
		w.failed = d.Failed
		w.mu.Unlock()
	}
	return known
}

// noteInterruptions marks the containers that StopPods is about to terminate. One of them that exits with code 0 has not completed
// its work, so it must not count as having succeeded.
func noteInterruptions(d *podstate.Desired, containers []podstate.Container) {
	for i := range containers {
		c := &containers[i]
		if c.Live() {
			c.Interrupted = d.Halt || d.Shutdown
		}
		exitedCleanly := c.State == podstate.StateExited && c.ExitCode == 0
		if c.Interrupted && exitedCleanly && needsRecord(d.Pod, c) {
			c.ExitCode, c.Reason, c.Heard = exitInterrupted, "Error", false
			c.Message = "the container exited with code 0 after the node's shutdown sent it SIGTERM"
		}
	}
}

// remember brings the pod's record up to date. A failed write is repeated after the next observation.
func (w *worker) remember(d *podstate.Desired) {
	finished := d.Gone || (d.Over() && !d.Shutdown)
	if finished || d.Pod.DeletionTimestamp != nil {
		return // no kubelet will start this pod again
	}
	key := recordKey(d.Pod, w.observed.Containers)
	if key == w.recorded {
		return
	}
	if err := saveRecord(w.kubelet.root, string(w.uid), &w.observed); err != nil {
		w.kubelet.logger.Warn("write a pod's record", zap.String("pod", d.Pod.Namespace+"/"+d.Pod.Name), zap.Error(err))
		return
	}
	w.recorded = key
}

// rememberStopped records how the containers of pods exited that were stopped without their workers: the API server has not been
// told, and the caller may remove the sandboxes next. before lists the containers as they were before the stop.
func (k *Kubelet) rememberStopped(ctx context.Context, sandboxes []*runtimeapi.PodSandbox, before []*runtimeapi.Container) error {
	root, err := os.OpenRoot(k.config.Root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	interrupted, pods := map[string]bool{}, map[string]bool{}
	for _, c := range before {
		interrupted[c.Id] = c.State == runtimeapi.ContainerState_CONTAINER_RUNNING
	}
	for _, s := range sandboxes {
		pods[s.GetLabels()[labelPodUID]] = true
	}
	errs := make([]error, len(pods))
	var all sync.WaitGroup
	for i, uid := range slices.Collect(maps.Keys(pods)) {
		all.Go(func() {
			s, err := k.look(ctx, uid, sight{})
			if err == nil && len(s.containers) > 0 {
				for j := range s.containers {
					s.containers[j].Interrupted = interrupted[s.containers[j].ID]
				}
				o, _ := loadRecord(root, uid) // an unreadable record is replaced
				o.Containers = recall(s, o.Containers, time.Now())
				err = saveRecord(root, uid, &o)
			}
			if err != nil {
				errs[i] = fmt.Errorf("record pod %s: %w", uid, err)
			}
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
