package kubelet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/kubelet/probe"
)

// minimumGrace is the least time between SIGTERM and SIGKILL, also when a preStop hook has used up the grace period.
const minimumGrace = 2 * time.Second

// unlimited is the timeout of a postStart hook. With zero, the runtime's client would apply its own limit.
const unlimited = 365 * 24 * time.Hour

// hook runs a lifecycle handler until it is done or ctx ends.
func (k *Kubelet) hook(ctx context.Context, spec *corev1.Container, id, host string, h *corev1.LifecycleHandler) error {
	switch {
	case h.Exec != nil:
		return k.execHook(ctx, id, h.Exec.Command)
	case h.HTTPGet != nil:
		target, r, err := httpTarget(h.HTTPGet, spec, probe.Target{Host: host, Dial: k.config.Dial})
		if err != nil {
			return err
		}
		if r.Header.Get("User-Agent") == "" {
			r.Header.Set("User-Agent", "kube-lifecycle/1.37")
		}
		if result, code := probe.HTTPStatus(ctx, target, r); code == 0 { // any response delivers the hook, as in Kubernetes
			return errors.New(result.Output)
		}
		return nil
	case h.Sleep != nil:
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Duration(h.Sleep.Seconds) * time.Second):
			return nil
		}
	}
	return errors.New("the hook names no action: want exec, httpGet or sleep (tcpSocket is not supported)")
}

// execHook runs a hook's command, and tries again while the runtime is unavailable: that is no failure of the hook, and Kubernetes
// delivers hooks at least once.
func (k *Kubelet) execHook(ctx context.Context, id string, command []string) error {
	for {
		timeout := unlimited
		if at, ok := ctx.Deadline(); ok {
			timeout = time.Until(at)
		}
		bounded, cancel := context.WithTimeout(ctx, timeout)
		_, stderr, err := k.runtime.ExecSync(bounded, id, command, max(timeout, time.Second))
		cancel()
		if err == nil {
			return nil
		}
		if status.Code(err) == codes.Unavailable {
			select {
			case <-time.After(time.Second):
				continue
			case <-ctx.Done():
			}
		}
		return fmt.Errorf("exec %q: %w (%.200s)", command, err, stderr)
	}
}

// postStart runs the postStart hook of a container that has just started, and stops the container if it fails.
func (k *Kubelet) postStart(ctx context.Context, pod *corev1.Pod, spec *corev1.Container, id, host string) error {
	if spec.Lifecycle == nil || spec.Lifecycle.PostStart == nil {
		return nil
	}
	if err := k.hook(ctx, spec, id, host, spec.Lifecycle.PostStart); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		k.event(pod, corev1.EventTypeWarning, "FailedPostStartHook", "PostStartHook of container %s failed: %v", spec.Name, err)
		g := podstate.Grace(pod)
		kill, cancel := context.WithTimeout(ctx, g+k.config.RuntimeTimeout)
		defer cancel()
		return errors.Join(&podstate.StepError{Reason: podstate.ReasonPostStart, Err: err},
			k.runtime.StopContainer(kill, id, int64(g/time.Second)))
	}
	return nil
}

// startPreStopHooks starts the preStop hooks of the containers to stop, each once however often the stop is retried. When the whole pod ends, the hooks
// of sidecars start too: only their SIGTERM waits for the other containers.
func (w *worker) startPreStopHooks(ctx context.Context, pod *corev1.Pod, stops []podstate.Stop) {
	k, host := w.kubelet, w.observed.Host()
	for i := range w.observed.Containers {
		c := &w.observed.Containers[i]
		spec := podstate.ContainerNamed(pod, c.Name)
		if c.State != podstate.StateRunning || spec == nil || spec.Lifecycle == nil || spec.Lifecycle.PreStop == nil {
			continue
		}
		at := slices.IndexFunc(stops, func(s podstate.Stop) bool { return s.Container.ID == c.ID })
		limit := stops[max(at, 0)].Grace
		if w.preStops[c.ID] == nil && limit > 0 && (at >= 0 || stops[0].PodEnds) {
			id, done := c.ID, make(chan struct{})
			w.preStops[id] = done
			w.background.Go(func() {
				defer close(done)
				bounded, cancel := context.WithTimeout(ctx, limit)
				defer cancel()
				if err := k.hook(bounded, spec, id, host, spec.Lifecycle.PreStop); err != nil && ctx.Err() == nil {
					k.event(pod, corev1.EventTypeWarning, "FailedPreStopHook", "PreStopHook of container %s failed: %v", spec.Name, err)
				}
			})
		}
		if at >= 0 {
			stops[at].HookDone = w.preStops[c.ID]
		}
	}
}

// stop ends one container: it waits for the preStop hook, and has the runtime send SIGTERM, and SIGKILL when the grace period is over.
func (k *Kubelet) stop(ctx context.Context, pod *corev1.Pod, st *podstate.Stop) error {
	k.event(pod, corev1.EventTypeNormal, st.Reason, "%s", st.Message)
	end := time.Now().Add(st.Grace)
	if st.HookDone != nil {
		select {
		case <-st.HookDone:
		case <-time.After(st.Grace):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	seconds := int64((max(time.Until(end), minimumGrace) + time.Second - 1) / time.Second)
	ctx, cancel := context.WithTimeout(ctx, time.Duration(seconds)*time.Second+k.config.RuntimeTimeout)
	defer cancel()
	return k.runtime.StopContainer(ctx, st.Container.ID, seconds)
}
