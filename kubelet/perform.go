package kubelet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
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
)

// begin starts a step in a goroutine of its own, so that the worker hears of changes meanwhile. The step sees copies; what
// it learned comes back as a function that the worker runs.
func (w *worker) begin(ctx context.Context, d *desired, a action) *step {
	if a.verb == actStop {
		w.startPreStopHooks(ctx, d.pod, a.stops)
	}
	ctx, cancel := context.WithCancel(ctx)
	s := &step{action: a, deadline: d.deadline, cancel: cancel, done: make(chan func(*worker), 1)}
	view := observed{
		sandboxes: slices.Clone(w.observed.sandboxes), containers: slices.Clone(w.observed.containers),
		retries: maps.Clone(w.observed.retries), attempts: maps.Clone(w.observed.attempts),
	}
	if a.verb == actVolumes {
		w.observed.stale = false // not when the step ends: a change that arrives meanwhile needs another refresh
	}
	pod, final := d.pod, w.status
	go func() { s.done <- w.perform(ctx, pod, a, &view, final, &s.starting) }()
	return s
}

// perform does one step and returns what the worker has to remember.
func (w *worker) perform(ctx context.Context, pod *corev1.Pod, a action, view *observed, final *corev1.PodStatus, starting *atomic.Bool) func(*worker) {
	k, host, start := w.kubelet, view.host(), time.Now()
	defer k.metrics.stepped(a.verb, start)
	switch a.verb {
	case actVolumes:
		again, err := k.volumes.prepare(ctx, k.addressed(pod, view))
		if len(pod.Spec.Volumes) > 0 {
			k.metrics.mounted(start, err)
		}
		return func(w *worker) {
			if full := (*exceeded)(nil); errors.As(err, &full) {
				w.mu.Lock()
				w.failed = &failure{"Evicted", full.Error()}
				w.mu.Unlock()
				k.event(pod, corev1.EventTypeWarning, "Evicted", "%s", full.Error())
				return
			}
			w.settle(ctx, pod, stepVolumes, "FailedMount", err)
			if err == nil {
				w.observed.volumes, w.renewAt = true, again
			} else {
				w.observed.stale = true
			}
		}
	case actRunSandbox:
		err := k.runSandbox(ctx, pod, a.attempt)
		reason := "FailedCreatePodSandBox"
		if errors.Is(err, errNetworkNotReady) {
			reason = "NetworkNotReady"
			if view.retries[stepSandbox].message == err.Error() {
				reason = "" // one event, not one for each of the frequent retries
			}
		}
		return func(w *worker) { w.settle(ctx, pod, stepSandbox, reason, err) }
	case actStart:
		var attempt uint32
		for _, s := range view.sandboxes {
			if s.id == a.sandbox {
				attempt = s.attempt
			}
		}
		var begun, recorded bool
		err := k.start(ctx, k.addressed(pod, view), &a, attempt, func(id string) error {
			c := container{id: id, sandbox: a.sandbox, name: a.container.Name, attempt: a.attempt, state: stateRunning, started: time.Now()}
			view.containers = append(view.containers, c)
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
			if hooks := a.container.Lifecycle; hooks != nil && hooks.PostStart != nil {
				token1(w.wake) // an interruption that waited for the start does not wait for the hook
			}
			err = k.postStart(ctx, pod, a.container, view.containers[len(view.containers)-1].id, host)
		}
		return func(w *worker) {
			if begun { // it may have run, even if the runtime forgets it before the next observation
				w.observed.containers = view.containers
			}
			if recorded {
				w.recorded = recordKey(pod, view.containers)
			}
			if a.delay > 0 {
				w.observed.crashes[a.container.Name] = crash{a.delay}
			}
			w.settle(ctx, pod, a.container.Name, "Failed", err)
		}
	case actResize:
		id, size := a.ids[0], resourcesHash(pod, a.container)
		err := k.setResources(ctx, pod, a.container, id)
		return func(w *worker) {
			w.settle(ctx, pod, a.container.Name, "ResizeError", err)
			if err == nil {
				w.observed.sizes[id] = size
			}
		}
	case actStop:
		errs := make([]error, len(a.stops))
		var all sync.WaitGroup
		for i := range a.stops {
			all.Go(func() { errs[i] = k.stop(ctx, pod, &a.stops[i]) })
		}
		k.volumes.renewDuring(ctx, k.addressed(pod, view), all.Wait)
		return func(w *worker) {
			for i := range a.stops {
				if errs[i] == nil && a.stops[i].container.state == stateUnknown {
					w.observed.giveUp(a.stops[i].container.id, time.Now())
				}
			}
			w.settle(ctx, pod, stepStop, "FailedKillPod", errors.Join(errs...))
		}
	case actStopSandbox:
		var errs []error
		for i := range view.sandboxes {
			if s := &view.sandboxes[i]; slices.Contains(a.ids, s.id) {
				if err := k.bounded(ctx, func(ctx context.Context) error { return k.runtime.StopPodSandbox(ctx, s.id) }); err != nil {
					errs = append(errs, err)
				} else {
					s.ready, s.dead = false, false
				}
			}
		}
		return func(w *worker) {
			w.observed.sandboxes = view.sandboxes
			w.settle(ctx, pod, stepStop, "FailedKillPod", errors.Join(errs...))
		}
	case actRemove:
		var err error
		var removed []string
		for _, id := range a.ids {
			if err = k.removeContainer(ctx, pod, view, id); err != nil {
				break // the order matters to restartAll
			}
			removed = append(removed, id)
		}
		return func(w *worker) {
			w.observed.containers = slices.DeleteFunc(slices.Clone(view.containers), func(c container) bool { return slices.Contains(removed, c.id) })
			if a.container != nil {
				w.observed.crashes[a.container.Name] = crash{a.delay}
				for _, c := range view.containers {
					w.observed.attempts[c.name] = c.attempt + 1
				}
			}
			w.settle(ctx, pod, stepClean, "", err)
		}
	case actRemoveSandbox:
		var errs []error
		for _, id := range a.ids {
			errs = append(errs, k.removeSandbox(ctx, id))
		}
		return func(w *worker) { w.settle(ctx, pod, stepClean, "", errors.Join(errs...)) }
	case actReport:
		bounded, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_ = k.putStatus(bounded, pod, final) // the writer goes on trying; the pod's end doesn't wait for it
		return func(w *worker) { w.observed.reported = true }
	case actClean:
		err := k.clean(ctx, pod, view)
		held := slices.Contains(k.csi.Pods(), pod.UID) || slices.Contains(k.devices.Pods(), pod.UID)
		return func(w *worker) {
			w.observed.unheld = !held
			w.settle(ctx, pod, stepClean, "", err)
			if w.observed.cleaned = err == nil; w.observed.cleaned {
				w.observed.containers = nil
			}
		}
	case actFree:
		err := k.clean(ctx, pod, view)
		return func(w *worker) {
			w.settle(ctx, pod, stepClean, "", err)
			if w.observed.freed = err == nil; w.observed.freed {
				w.observed.containers, w.observed.tornDown = nil, true
				w.reclaimed()
			}
		}
	case actTearDown:
		err := errors.Join(k.volumes.tearDown(string(pod.UID)), k.removePodCgroup(ctx, string(pod.UID)))
		return func(w *worker) {
			w.settle(ctx, pod, stepTearDown, "FailedCleanup", err)
			if w.observed.tornDown = err == nil; w.observed.tornDown {
				w.reclaimed()
			}
		}
	case actDelete:
		bounded, cancel := context.WithTimeout(ctx, apiTimeout)
		defer cancel()
		err := client.For(k.client, kind.Pod).Delete(bounded, pod.Namespace, pod.Name, client.GracePeriod(0), client.IfUID(pod.UID))
		if apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
			err = nil // gone already, or another pod has the name
		}
		return func(w *worker) {
			w.settle(ctx, pod, stepDelete, "", err)
			w.observed.deleted = err == nil
		}
	}
	return func(*worker) {}
}

// addressed is the pod with the addresses of its sandbox in its status, as the downward API tells them. Without a sandbox it has none.
func (k *Kubelet) addressed(pod *corev1.Pod, view *observed) *corev1.Pod {
	out := *pod
	out.Status.HostIP, out.Status.HostIPs = k.config.Address, nil
	for _, ip := range k.config.hostIPs() {
		out.Status.HostIPs = append(out.Status.HostIPs, corev1.HostIP{IP: ip})
	}
	out.Status.PodIP, out.Status.PodIPs = "", nil
	if s := view.current(); s != nil && len(s.ips) > 0 {
		out.Status.PodIP = s.ips[0]
		for _, ip := range s.ips {
			out.Status.PodIPs = append(out.Status.PodIPs, corev1.PodIP{IP: ip})
		}
	}
	return &out
}

// settle remembers how a step went: after a failure when to try again, and an event that says why.
func (w *worker) settle(ctx context.Context, pod *corev1.Pod, name, eventReason string, err error) {
	if err == nil {
		delete(w.observed.retries, name)
		return
	}
	if ctx.Err() != nil {
		return // interrupted: no verdict
	}
	k := w.kubelet
	if eventReason != "" {
		k.event(pod, corev1.EventTypeWarning, eventReason, "%s", "Error: "+err.Error())
	}
	w.observed.retries[name] = k.machine.retry(w.observed.retries[name], name, eventReason, err, time.Now())
}

// retry is when a step that failed is tried again, and what is said of it until then. last is the same of the failure before, if there was one.
func (m *machine) retry(last retry, name, eventReason string, err error, now time.Time) retry {
	r := retry{message: err.Error(), reason: eventReason}
	base, limit := time.Second, time.Minute
	var se *stepError
	if errors.As(err, &se) {
		r.reason, r.message = se.reason, se.err.Error()
		if se.reason == reasonPull {
			base, limit = m.base, m.limit
		}
	}
	if errors.Is(err, errNetworkNotReady) {
		limit = 5 * time.Second // as often as the upstream kubelet asks the runtime
	}
	r.delay = min(max(2*last.delay, base), limit)
	r.until = now.Add(r.delay)
	if strings.HasPrefix(name, "step:") {
		r.reason = ""
	}
	if r.reason == reasonPull && last.delay > 0 {
		r.reason = reasonPullBackOff
		r.message = "Back-off pulling image: " + r.message
	}
	return r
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
	if _, err = k.runtime.RunPodSandbox(ctx, config, handler); err == nil && config.Linux.CgroupParent == f.cgroupParent() && f.containers && sharesLimits(pod) {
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

func (k *Kubelet) removeContainer(ctx context.Context, pod *corev1.Pod, view *observed, id string) error {
	c := &view.containers[slices.IndexFunc(view.containers, func(c container) bool { return c.id == id })]
	if err := k.removeFromRuntime(ctx, c); err != nil || c.state != stateExited {
		return err
	}
	if err := k.removeLog(pod, c); err != nil {
		return err
	}
	if err := k.root.Remove(messageFile(pod, c.name, c.attempt)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (k *Kubelet) removeFromRuntime(ctx context.Context, c *container) error {
	if c.lost {
		return nil
	}
	return k.bounded(ctx, func(ctx context.Context) error { return k.runtime.RemoveContainer(ctx, c.id) })
}

func (k *Kubelet) removeSandbox(ctx context.Context, id string) error {
	// A sandbox that isn't ready may still hold its network: stopping it again is harmless.
	if err := k.bounded(ctx, func(ctx context.Context) error { return k.runtime.StopPodSandbox(ctx, id) }); err != nil {
		return err
	}
	return k.bounded(ctx, func(ctx context.Context) error { return k.runtime.RemovePodSandbox(ctx, id) })
}

// clean removes everything of a pod from the node.
func (k *Kubelet) clean(ctx context.Context, pod *corev1.Pod, view *observed) error {
	var errs []error
	for i := range view.containers {
		errs = append(errs, k.removeFromRuntime(ctx, &view.containers[i]))
	}
	for _, s := range view.sandboxes {
		errs = append(errs, k.removeSandbox(ctx, s.id))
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

// terminal tells whether a pod has ended for good.
func terminal(st *corev1.PodStatus) bool {
	return st.Phase == corev1.PodSucceeded || st.Phase == corev1.PodFailed
}

// putStatus writes a pod's status, whatever else was written meanwhile. A pod that is gone is no error.
func (k *Kubelet) putStatus(ctx context.Context, pod *corev1.Pod, st *corev1.PodStatus) error {
	if st == nil || pod.ResourceVersion == "" && !isStatic(pod) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	if terminal(st) {
		if err := k.releaseDevices(ctx, pod); err != nil {
			return err
		}
	}
	_, err := client.For(k.client, kind.Pod).MutateStatus(ctx, pod.Namespace, pod.Name, func(p *corev1.Pod) error {
		if !represents(p, pod) {
			return errReplaced
		}
		mergeStatus(&p.Status, st)
		return nil
	})
	if terminal(st) {
		token1(k.ended)
	}
	if apierrors.IsNotFound(err) || errors.Is(err, errReplaced) {
		return nil
	}
	return err
}
