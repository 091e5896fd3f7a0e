package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// begin starts a step in a goroutine of its own, so that the worker hears of changes meanwhile. The step sees copies; what
// it learned comes back as a function that the worker runs.
func (w *worker) begin(ctx context.Context, d *podstate.Desired, a podstate.Action) *step {
	if a.Verb == podstate.ActStop {
		w.startPreStopHooks(ctx, d.Pod, a.Stops)
	}
	ctx, cancel := context.WithCancel(ctx)
	s := &step{action: a, deadline: d.Deadline, cancel: cancel, done: make(chan func(*worker), 1)}
	view := podstate.Observed{
		Sandboxes: slices.Clone(w.observed.Sandboxes), Containers: slices.Clone(w.observed.Containers),
		Retries: maps.Clone(w.observed.Retries), Attempts: maps.Clone(w.observed.Attempts),
	}
	if a.Verb == podstate.ActVolumes {
		w.observed.Stale = false // not when the step ends: a change that arrives meanwhile needs another refresh
	}
	pod, final := d.Pod, w.status
	go func() { s.done <- w.perform(ctx, pod, a, &view, final, &s.starting) }()
	return s
}

// perform does one step and returns what the worker has to remember.
func (w *worker) perform(ctx context.Context, pod *corev1.Pod, a podstate.Action, view *podstate.Observed, final *corev1.PodStatus,
	starting *atomic.Bool,
) func(*worker) {
	k, host, start := w.kubelet, view.Host(), time.Now()
	defer k.metrics.stepped(a.Verb, start)
	switch a.Verb {
	case podstate.ActVolumes:
		again, err := k.volumes.prepare(ctx, k.addressed(pod, view))
		if len(pod.Spec.Volumes) > 0 {
			k.metrics.mounted(start, err)
		}
		return func(w *worker) {
			if full := (*exceeded)(nil); errors.As(err, &full) {
				w.mu.Lock()
				w.failed = &podstate.Failure{Reason: "Evicted", Message: full.Error()}
				w.mu.Unlock()
				k.event(pod, corev1.EventTypeWarning, "Evicted", "%s", full.Error())
				return
			}
			w.settle(ctx, pod, podstate.StepVolumes, "FailedMount", err)
			if err == nil {
				w.observed.Volumes, w.renewAt = true, again
			} else {
				w.observed.Stale = true
			}
		}
	case podstate.ActRunSandbox:
		err := k.runSandbox(ctx, pod, a.Attempt)
		reason := "FailedCreatePodSandBox"
		if errors.Is(err, podstate.ErrNetworkNotReady) {
			reason = "NetworkNotReady"
			if view.Retries[podstate.StepSandbox].Message == err.Error() {
				reason = "" // one event, not one for each of the frequent retries
			}
		}
		return func(w *worker) { w.settle(ctx, pod, podstate.StepSandbox, reason, err) }
	case podstate.ActStart:
		var attempt uint32
		for _, s := range view.Sandboxes {
			if s.ID == a.Sandbox {
				attempt = s.Attempt
			}
		}
		var begun, recorded bool
		err := k.start(ctx, k.addressed(pod, view), &a, attempt, func(id string) error {
			c := podstate.Container{
				ID: id, Sandbox: a.Sandbox, Name: a.Container.Name, Attempt: a.Attempt, State: podstate.StateRunning, Started: time.Now(),
			}
			view.Containers = append(view.Containers, c)
			if needsRecord(pod, &c) {
				if err := saveRecord(k.root, string(pod.UID), view); err != nil {
					return err
				}
				recorded = true
			}
			begun = true
			starting.Store(true)
			return nil
		})
		starting.Store(false)
		if err == nil {
			if hooks := a.Container.Lifecycle; hooks != nil && hooks.PostStart != nil {
				rungroup.Notify(w.wake) // an interruption that waited for the start does not wait for the hook
			}
			err = k.postStart(ctx, pod, a.Container, view.Containers[len(view.Containers)-1].ID, host)
		}
		return func(w *worker) {
			if begun { // it may have run, even if the runtime forgets it before the next observation
				w.observed.Containers = view.Containers
			}
			if recorded {
				w.recorded = recordKey(pod, view.Containers)
			}
			if a.Delay > 0 {
				w.observed.Crashes[a.Container.Name] = podstate.Crash{Delay: a.Delay}
			}
			w.settle(ctx, pod, a.Container.Name, "Failed", err)
		}
	case podstate.ActResize:
		id, size := a.IDs[0], podstate.ResourcesHash(pod, a.Container)
		err := k.setResources(ctx, pod, a.Container, id)
		return func(w *worker) {
			w.settle(ctx, pod, a.Container.Name, "ResizeError", err)
			if err == nil {
				w.observed.Sizes[id] = size
			}
		}
	case podstate.ActStop:
		errs := make([]error, len(a.Stops))
		var all sync.WaitGroup
		for i := range a.Stops {
			all.Go(func() { errs[i] = k.stop(ctx, pod, &a.Stops[i]) })
		}
		k.volumes.renewDuring(ctx, k.addressed(pod, view), all.Wait)
		return func(w *worker) {
			for i := range a.Stops {
				if errs[i] == nil && a.Stops[i].Container.State == podstate.StateUnknown {
					w.observed.GiveUp(a.Stops[i].Container.ID, time.Now())
				}
			}
			w.settle(ctx, pod, podstate.StepStop, "FailedKillPod", errors.Join(errs...))
		}
	case podstate.ActStopSandbox:
		var errs []error
		for i := range view.Sandboxes {
			if s := &view.Sandboxes[i]; slices.Contains(a.IDs, s.ID) {
				if err := k.bounded(ctx, func(ctx context.Context) error { return k.runtime.StopPodSandbox(ctx, s.ID) }); err != nil {
					errs = append(errs, err)
				} else {
					s.Ready, s.Dead = false, false
				}
			}
		}
		return func(w *worker) {
			w.observed.Sandboxes = view.Sandboxes
			w.settle(ctx, pod, podstate.StepStop, "FailedKillPod", errors.Join(errs...))
		}
	case podstate.ActRemove:
		var err error
		var removed []string
		for _, id := range a.IDs {
			if err = k.removeContainer(ctx, pod, view, id); err != nil {
				break // the order matters to restartAll
			}
			removed = append(removed, id)
		}
		return func(w *worker) {
			w.observed.Containers = slices.DeleteFunc(slices.Clone(view.Containers),
				func(c podstate.Container) bool { return slices.Contains(removed, c.ID) })
			if a.Container != nil {
				w.observed.Crashes[a.Container.Name] = podstate.Crash{Delay: a.Delay}
				for _, c := range view.Containers {
					w.observed.Attempts[c.Name] = c.Attempt + 1
				}
			}
			w.settle(ctx, pod, podstate.StepClean, "", err)
		}
	case podstate.ActRemoveSandbox:
		var errs []error
		for _, id := range a.IDs {
			errs = append(errs, k.removeSandbox(ctx, id))
		}
		return func(w *worker) { w.settle(ctx, pod, podstate.StepClean, "", errors.Join(errs...)) }
	case podstate.ActReport:
		bounded, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_ = k.putStatus(bounded, pod, final) // the writer goes on trying; the pod's end doesn't wait for it
		return func(w *worker) { w.observed.Reported = true }
	case podstate.ActClean:
		err := k.clean(ctx, pod, view)
		held := slices.Contains(k.csi.Pods(), pod.UID) || slices.Contains(k.devices.Pods(), pod.UID)
		return func(w *worker) {
			w.observed.Unheld = !held
			w.settle(ctx, pod, podstate.StepClean, "", err)
			if w.observed.Cleaned = err == nil; w.observed.Cleaned {
				w.observed.Containers = nil
			}
		}
	case podstate.ActFree:
		err := k.clean(ctx, pod, view)
		return func(w *worker) {
			w.settle(ctx, pod, podstate.StepClean, "", err)
			if w.observed.Freed = err == nil; w.observed.Freed {
				w.observed.Containers, w.observed.TornDown = nil, true
				w.reclaimed()
			}
		}
	case podstate.ActTearDown:
		err := errors.Join(k.volumes.tearDown(string(pod.UID)), k.removePodCgroup(ctx, string(pod.UID)))
		return func(w *worker) {
			w.settle(ctx, pod, podstate.StepTearDown, "FailedCleanup", err)
			if w.observed.TornDown = err == nil; w.observed.TornDown {
				w.reclaimed()
			}
		}
	case podstate.ActDelete:
		bounded, cancel := context.WithTimeout(ctx, apiTimeout)
		defer cancel()
		err := client.For(k.client, kind.Pod).Delete(bounded, pod.Namespace, pod.Name, client.GracePeriod(0), client.IfUID(pod.UID))
		if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
			err = nil // gone already, or another pod has the name
		}
		return func(w *worker) {
			w.settle(ctx, pod, podstate.StepDelete, "", err)
			w.observed.Deleted = err == nil
		}
	}
	return func(*worker) {}
}

// addressed is the pod with the addresses of its sandbox in its status, as the downward API tells them. Without a sandbox it has none.
func (k *Kubelet) addressed(pod *corev1.Pod, view *podstate.Observed) *corev1.Pod {
	out := *pod
	out.Status.HostIP, out.Status.HostIPs = k.config.Address, nil
	for _, ip := range k.config.hostIPs() {
		out.Status.HostIPs = append(out.Status.HostIPs, corev1.HostIP{IP: ip})
	}
	out.Status.PodIP, out.Status.PodIPs = "", nil
	if s := view.Current(); s != nil && len(s.IPs) > 0 {
		out.Status.PodIP = s.IPs[0]
		for _, ip := range s.IPs {
			out.Status.PodIPs = append(out.Status.PodIPs, corev1.PodIP{IP: ip})
		}
	}
	return &out
}

// settle remembers how a step went: after a failure when to try again, and an event that says why.
func (w *worker) settle(ctx context.Context, pod *corev1.Pod, name, eventReason string, err error) {
	if err == nil {
		delete(w.observed.Retries, name)
		return
	}
	if ctx.Err() != nil {
		return // interrupted: no verdict
	}
	k := w.kubelet
	if eventReason != "" {
		k.event(pod, corev1.EventTypeWarning, eventReason, "%s", "Error: "+err.Error())
	}
	w.observed.Retries[name] = k.machine.Retry(w.observed.Retries[name], name, eventReason, err, time.Now())
}

func (k *Kubelet) bounded(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, k.config.RuntimeTimeout)
	defer cancel()
	err := call(ctx)
	if status.Code(err) == codes.NotFound {
		return nil
	}
	return err
}

// maxHostname is what Linux takes as a hostname.
const maxHostname = 64

func (k *Kubelet) runSandbox(ctx context.Context, pod *corev1.Pod, attempt uint32) error {
	if err := k.awaitPredecessor(ctx, pod); err != nil {
		return err
	}
	f, err := k.features(ctx)
	if err != nil {
		return err
	}
	if f.noNetwork != nil && !pod.Spec.HostNetwork {
		return f.noNetwork
	}
	if attempt == 0 {
		if err := k.checkPodSecurity(ctx, pod); err != nil {
			return err
		}
		k.warnIgnored(pod)
	}
	if err := k.makeLogDir(pod, ""); err != nil {
		return err
	}
	handler, err := k.runtimeHandler(ctx, pod)
	if err != nil {
		return err
	}
	if err := f.refuse(pod); err != nil {
		return err
	}
	if err := k.reserve(ctx, pod); err != nil {
		return err
	}
	if err := k.prepareDevices(ctx, pod); err != nil {
		return err
	}
	config := k.sandboxConfig(pod, attempt, f)
	if config.DnsConfig, err = k.dns(pod, f); err != nil {
		return err
	}
	if len(config.Hostname) > maxHostname {
		return fmt.Errorf("setHostnameAsFQDN: %s is too long (%d characters is the max, %d characters requested)", config.Hostname, maxHostname, len(config.Hostname))
	}
	ctx, cancel := context.WithTimeout(ctx, 2*k.config.RuntimeTimeout) // networks take their time
	defer cancel()
	if config.Linux.SecurityContext.NamespaceOptions.UsernsOptions, err = k.userNamespace(ctx, pod, f); err != nil {
		return err
	}
	if err := k.confine(ctx, pod, f, config); err != nil {
		return err
	}
	limitedApart := config.Linux.CgroupParent == f.cgroupParent() && (f.containers || k.runsProcesses())
	if _, err = k.runtime.RunPodSandbox(ctx, config, handler); err == nil && limitedApart && sharesLimits(pod) {
		k.event(pod, corev1.EventTypeWarning, "PodLimitsPerContainer", "The pod's limits hold for each container without its own, and not for all together")
	}
	return err
}

// runtimeHandler is what the runtime calls the pod's RuntimeClass; empty is its default.
func (k *Kubelet) runtimeHandler(ctx context.Context, pod *corev1.Pod) (string, error) {
	name := pod.Spec.RuntimeClassName
	if name == nil || *name == "" {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	class, err := client.For(k.client, kind.RuntimeClass).Get(ctx, "", *name)
	if err != nil {
		return "", fmt.Errorf("failed to get sandbox runtime: %w", err)
	}
	return class.Handler, nil
}

func (k *Kubelet) removeContainer(ctx context.Context, pod *corev1.Pod, view *podstate.Observed, id string) error {
	c := &view.Containers[slices.IndexFunc(view.Containers, func(c podstate.Container) bool { return c.ID == id })]
	if err := k.removeFromRuntime(ctx, c); err != nil || c.State != podstate.StateExited {
		return err
	}
	if err := k.removeLog(pod, c); err != nil {
		return err
	}
	if err := k.root.Remove(messageFile(pod, c.Name, c.Attempt)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (k *Kubelet) removeFromRuntime(ctx context.Context, c *podstate.Container) error {
	if c.Lost {
		return nil
	}
	return k.bounded(ctx, func(ctx context.Context) error { return k.runtime.RemoveContainer(ctx, c.ID) })
}

func (k *Kubelet) removeSandbox(ctx context.Context, id string) error {
	// A sandbox that isn't ready may still hold its network: stopping it again is harmless.
	if err := k.bounded(ctx, func(ctx context.Context) error { return k.runtime.StopPodSandbox(ctx, id) }); err != nil {
		return err
	}
	return k.bounded(ctx, func(ctx context.Context) error { return k.runtime.RemovePodSandbox(ctx, id) })
}

// clean removes everything of a pod from the node.
func (k *Kubelet) clean(ctx context.Context, pod *corev1.Pod, view *podstate.Observed) error {
	var errs []error
	for i := range view.Containers {
		errs = append(errs, k.removeFromRuntime(ctx, &view.Containers[i]))
	}
	for _, s := range view.Sandboxes {
		errs = append(errs, k.removeSandbox(ctx, s.ID))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if err := errors.Join(k.releaseDevices(ctx, pod), k.releaseVolumes(ctx, pod)); err != nil {
		return err
	}
	return k.forget(ctx, string(pod.UID))
}

// forget removes what a pod has on the node beside its containers.
func (k *Kubelet) forget(ctx context.Context, uid string) error {
	k.devicePlugins.Release(ctx, types.UID(uid))
	err := errors.Join(k.removePodCgroup(ctx, uid), k.removePodLogs(func(of types.UID) bool { return string(of) == uid }))
	if mounted := k.unmount(ctx, types.UID(uid)); mounted != nil { // what drivers have mounted is theirs to unmount
		return errors.Join(err, mounted)
	}
	return errors.Join(err, k.volumes.forget(uid), removeRecord(k.root, uid))
}

// apiTimeout bounds one request to the API.
const apiTimeout = 10 * time.Second

// errReplaced ends a status write: the name belongs to another pod now.
var errReplaced = errors.New("replaced by another pod")

// putStatus writes a pod's status, whatever else was written meanwhile. A pod that is gone is no error.
func (k *Kubelet) putStatus(ctx context.Context, pod *corev1.Pod, st *corev1.PodStatus) error {
	if st == nil || pod.ResourceVersion == "" && !podstate.IsStatic(pod) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	if podstate.Terminal(st) {
		if err := k.releaseDevices(ctx, pod); err != nil {
			return err
		}
	}
	_, err := client.For(k.client, kind.Pod).MutateStatus(ctx, pod.Namespace, pod.Name, func(p *corev1.Pod) error {
		if !represents(p, pod) {
			return errReplaced
		}
		podstate.MergeStatus(&p.Status, st)
		return nil
	})
	if podstate.Terminal(st) {
		rungroup.Notify(k.ended)
	}
	if apierrors.IsNotFound(err) || errors.Is(err, errReplaced) {
		return nil
	}
	return err
}
