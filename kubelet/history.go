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
)

// How a container is reported that disappeared from the runtime while it ran, as in Kubernetes.
const (
	exitLost   = 137
	reasonLost = "ContainerStatusUnknown"
)

// exitInterrupted replaces the exit code 0 of a container that StopPods terminated: 128 + SIGTERM.
const exitInterrupted = 143

// recall returns the runtime's containers together with those that were known before and that it has forgotten. These appear as
// exited, so that restart policies, restart counts and the pod's phase do not depend on what the runtime remembers.
func recall(s sight, known []container, now time.Time) []container {
	out := slices.Clone(s.containers)
	for _, k := range known {
		if k.state == stateCreated {
			continue
		}
		i := slices.IndexFunc(out, func(c container) bool { return c.id == k.id })
		if i < 0 {
			if slices.ContainsFunc(s.containers, func(c container) bool { return c.name == k.name && c.live() && c.attempt <= k.attempt }) {
				continue // it must not displace a running instance
			}
			if k.lost = true; k.live() {
				k.vanish(now)
			}
			out = append(out, k)
			continue
		}
		// After a power cut the runtime's own record may be older than the kubelet's.
		c := &out[i]
		c.interrupted, c.replaced = c.interrupted || k.interrupted, k.replaced
		switch {
		case c.state == stateRunning:
		case k.state == stateExited && k.reason != reasonLost && (c.state != stateExited || c.exitCode != k.exitCode):
			k.sandbox, k.lost = c.sandbox, c.lost
			*c = k
		case c.state == stateCreated && !slices.ContainsFunc(s.sandboxes, func(sb sandbox) bool { return sb.id == c.sandbox && sb.ready }):
			c.started = k.started
			c.vanish(now)
		}
	}
	sortContainers(out)
	return out
}

// sortContainers orders the instances of each container by attempt. Creation times only break ties: the clock may have been set back.
func sortContainers(list []container) {
	slices.SortFunc(list, func(a, b container) int {
		return cmp.Or(cmp.Compare(a.attempt, b.attempt), a.created.Compare(b.created), cmp.Compare(a.id, b.id))
	})
}

// vanish marks a container whose exit was never observed.
func (c *container) vanish(now time.Time) {
	c.state, c.exitCode, c.finished = stateExited, exitLost, now
	c.reason, c.message = reasonLost, "the container runtime no longer has a record of how the container exited"
}

// giveUp marks a container in an unknown state as failed once it has been stopped, as Kubernetes does. The runtime may never report an
// exit, and one with code 0 may only be the response to SIGTERM.
func (o *observed) giveUp(id string, now time.Time) {
	if i := slices.IndexFunc(o.containers, func(c container) bool { return c.id == id }); i >= 0 {
		o.containers = slices.Clone(o.containers) // readers of the worker's snapshot share the slice
		o.containers[i].vanish(now)
	}
}

// reportedContainers returns the containers that a pod's status shows as running or terminated.
func reportedContainers(st *corev1.PodStatus) []container {
	var out []container
	for _, cs := range slices.Concat(st.InitContainerStatuses, st.ContainerStatuses, st.EphemeralContainerStatuses) {
		_, id, _ := strings.Cut(cs.ContainerID, "://")
		c := container{id: id, name: cs.Name, attempt: uint32(max(cs.RestartCount, 0)), image: cs.Image, imageID: cs.ImageID}
		if r := cs.State.Running; r != nil {
			c.state, c.started = stateRunning, r.StartedAt.Time
		} else if t := cs.State.Terminated; t != nil {
			c.state, c.started, c.finished = stateExited, t.StartedAt.Time, t.FinishedAt.Time
			c.exitCode, c.reason, c.message, c.heard = t.ExitCode, t.Reason, t.Message, true
		}
		if id != "" && c.state != stateCreated {
			out = append(out, c)
		}
	}
	return out
}

// history merges a pod's record with its status in the API. Either may be the newer one.
func history(stored *observed, st *corev1.PodStatus) []container {
	out := slices.DeleteFunc(slices.Clone(stored.containers), func(c container) bool {
		cs := statusOf(st, c.name)
		return cs != nil && int64(c.attempt) < int64(cs.RestartCount)
	})
	for _, c := range reportedContainers(st) {
		switch i := slices.IndexFunc(out, func(o container) bool { return o.id == c.id }); {
		case c.attempt < stored.attempts[c.name]: // removed so that all containers restart
		case i < 0:
			out = append(out, c)
		case out[i].live() && !c.live():
			c.sandbox, c.interrupted = out[i].sandbox, out[i].interrupted
			out[i] = c
		}
	}
	return out
}

// restore returns what earlier kubelets knew of the pod's containers. s is what the runtime has.
func (w *worker) restore(d *desired, s sight) []container {
	stored, err := loadRecord(w.kubelet.root, string(w.uid))
	maps.Copy(w.observed.attempts, stored.attempts)
	w.recorded = recordKey(d.pod, stored.containers)
	known := history(&stored, &d.pod.Status)
	if err == nil {
		return known
	}
	w.kubelet.logger.Warn("ignoring a pod's unreadable record", zap.String("pod", d.pod.Namespace+"/"+d.pod.Name), zap.Error(err))
	if runsOnce(d.pod) && !d.over() && len(known)+len(s.containers) == 0 {
		d.failed = &failure{reasonLost, "The pod may have run already, and its restartPolicy is Never: " + err.Error()}
		w.mu.Lock()
		w.failed = d.failed
		w.mu.Unlock()
	}
	return known
}

// noteInterruptions marks the containers that StopPods is about to terminate. One of them that exits with code 0 has not completed
// its work, so it must not count as having succeeded.
func noteInterruptions(d *desired, containers []container) {
	for i := range containers {
		c := &containers[i]
		if c.live() {
			c.interrupted = d.halt || d.shutdown
		}
		if c.interrupted && c.state == stateExited && c.exitCode == 0 && needsRecord(d.pod, c) {
			c.exitCode, c.reason, c.message, c.heard = exitInterrupted, "Error", "the container exited with code 0 after the node's shutdown sent it SIGTERM", false
		}
	}
}

// remember brings the pod's record up to date. A failed write is repeated after the next observation.
func (w *worker) remember(d *desired) {
	if d.gone || d.over() && !d.shutdown || d.pod.DeletionTimestamp != nil {
		return // no kubelet will start this pod again
	}
	key := recordKey(d.pod, w.observed.containers)
	if key == w.recorded {
		return
	}
	if err := saveRecord(w.kubelet.root, string(w.uid), &w.observed); err != nil {
		w.kubelet.logger.Warn("write a pod's record", zap.String("pod", d.pod.Namespace+"/"+d.pod.Name), zap.Error(err))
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
					s.containers[j].interrupted = interrupted[s.containers[j].id]
				}
				o, _ := loadRecord(root, uid) // an unreadable record is replaced
				o.containers = recall(s, o.containers, time.Now())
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
