package kubelet

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// followEvents wakes the workers of pods that the runtime reports about.
func (k *Kubelet) followEvents(ctx context.Context) {
	told := false
	for ctx.Err() == nil {
		events := make(chan *runtimeapi.ContainerEventResponse, 64)
		stream, cancel := context.WithCancel(ctx)
		ended := make(chan error, 1)
		go func() {
			ended <- k.runtime.GetContainerEvents(stream, events, func(runtimeapi.RuntimeService_GetContainerEventsClient) {
				rungroup.Notify(k.relists) // what happened before the stream began
			})
		}()
		var err error
		for open := true; open; {
			select {
			case e := <-events:
				k.runtimeEvent(e)
			case err = <-ended:
				open = false
			}
		}
		cancel()
		if ctx.Err() != nil {
			return
		}
		// containerd has events since 1.7, CRI-O where they are switched on. Without them each try ends at once, and lists the runtime.
		if status.Code(err) != codes.Unimplemented {
			k.logger.Info("the runtime's events ended, opening them again", zap.Error(err))
		} else if !told {
			told = true
			k.logger.Info("the runtime tells no events: it is asked every second instead")
		}
		rungroup.Sleep(ctx, time.Second)
	}
}

func (k *Kubelet) runtimeEvent(e *runtimeapi.ContainerEventResponse) {
	if node, ok := e.GetPodSandboxStatus().GetLabels()[labelNode]; ok && node != k.config.NodeName {
		return // another agent's
	}
	if w := k.worker(types.UID(e.GetPodSandboxStatus().GetMetadata().GetUid())); w != nil {
		rungroup.Notify(w.wake)
		return
	}
	rungroup.Notify(k.relists) // the event names no pod, or one without a worker
}

// relist compares all that the runtime has with the last time, wakes the workers of pods that changed, and finds pods
// that the API does not have. It is the safety net below the events.
func (k *Kubelet) relist(ctx context.Context) {
	last := map[types.UID]string{}
	swept := false
	first := k.pods.Synced()
	ticker := time.NewTicker(k.config.RelistEvery)
	defer ticker.Stop()
	for {
		start := time.Now()
		now, pods, err := k.survey(ctx)
		k.metrics.relisted(start)
		if err == nil {
			k.compare(ctx, last, now, pods)
			last = now
			if !swept && k.synced() {
				err := k.forgetLost(ctx, now)
				if swept = err == nil; !swept {
					k.logger.Warn("remove what lost pods have left", zap.Error(err))
				}
			}
		} else if ctx.Err() == nil {
			k.logger.Warn("list the runtime", zap.Error(err))
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-k.relists:
		case <-first: // now strangers can be told from pods
			first = nil
		}
	}
}

func (k *Kubelet) synced() bool { return rungroup.IsClosed(k.pods.Synced()) }

// survey lists the runtime: a fingerprint by pod, and what its sandbox tells about the pod.
func (k *Kubelet) survey(ctx context.Context) (map[types.UID]string, map[types.UID]*corev1.Pod, error) {
	ctx, cancel := context.WithTimeout(ctx, k.config.queryTimeout())
	defer cancel()
	sandboxes, err := k.Sandboxes(ctx)
	if err != nil {
		return nil, nil, err
	}
	containers, err := k.runtime.ListContainers(ctx, nil)
	if err != nil {
		return nil, nil, err
	}
	prints, pods := map[types.UID]string{}, map[types.UID]*corev1.Pod{}
	for _, s := range sandboxes {
		uid := types.UID(s.GetLabels()[labelPodUID])
		prints[uid] += fmt.Sprintf("%s=%d;", s.Id, s.State)
		pods[uid] = strangerOf(s)
	}
	for _, c := range containers {
		if uid := types.UID(c.GetLabels()[labelPodUID]); pods[uid] != nil {
			prints[uid] += fmt.Sprintf("%s=%d;", c.Id, c.State)
		}
	}
	return prints, pods, nil
}

// strangerOf is what a sandbox tells about its pod: enough to end it with its grace.
func strangerOf(s *runtimeapi.PodSandbox) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
		Namespace: s.GetLabels()[labelPodNamespace], Name: s.GetLabels()[labelPodName], UID: types.UID(s.GetLabels()[labelPodUID]),
	}}
	if hash, ok := s.GetAnnotations()[podstate.AnnotationConfigHash]; ok {
		pod.Annotations = map[string]string{podstate.AnnotationConfigHash: hash}
	}
	if seconds, err := strconv.ParseInt(s.GetAnnotations()[annotationGrace], 10, 64); err == nil {
		pod.Spec.TerminationGracePeriodSeconds = &seconds
	}
	return pod
}

func (k *Kubelet) compare(ctx context.Context, last, now map[types.UID]string, pods map[types.UID]*corev1.Pod) {
	for uid, print := range now {
		w := k.worker(uid)
		switch {
		case w != nil && print != last[uid]:
			rungroup.Notify(w.wake)
		case w == nil && pods[uid] != nil && (k.synced() || podstate.IsStatic(pods[uid])):
			k.logger.Info("terminating a pod that no longer exists", zap.String("pod", pods[uid].Namespace+"/"+pods[uid].Name))
			stranger := newWorker(k, pods[uid])
			stranger.gone = true
			k.employ(ctx, stranger)
		}
	}
	for _, w := range k.all() {
		// By what the worker saw, not by the last relist: a sandbox may come and go between two of them.
		if _, seen, _ := w.snapshot(); now[w.uid] == "" && len(seen.sandboxes) > 0 {
			rungroup.Notify(w.wake)
		}
	}
}

// StopPods ends all pods of the node within their grace periods, for a shutdown that leaves nothing behind. The API's
// objects stay: the next kubelet restarts their containers as their restart policies allow, so a pod with restartPolicy Never fails. A
// container that was terminated this way never counts as having succeeded. It returns when nothing runs any more, or with ctx's error. It works
// while Run runs (with preStop hooks and status) and after it (from the runtime alone).
func (k *Kubelet) StopPods(ctx context.Context) error {
	return errors.Join(k.stopPods(ctx), k.freeAll(ctx))
}

func (k *Kubelet) stopPods(ctx context.Context) error {
	k.halting.Store(true)
	k.mu.Lock()
	running := k.running
	k.mu.Unlock()
	if running {
		for _, w := range k.all() {
			rungroup.Notify(w.wake)
		}
		for _, w := range k.all() {
			select {
			case <-w.resting:
			case <-ctx.Done():
				return fmt.Errorf("stop pods: %s/%s still runs: %w", w.pod.Namespace, w.pod.Name, ctx.Err())
			}
		}
		if k.active() {
			return nil
		}
		// Run ended meanwhile, and its workers with it.
	}
	return k.stopDirectly(ctx)
}

// stopDirectly stops what the runtime has, without workers.
func (k *Kubelet) stopDirectly(ctx context.Context) error {
	sandboxes, err := k.Sandboxes(ctx)
	if err != nil {
		return fmt.Errorf("stop pods: %w", err)
	}
	containers, err := k.runtime.ListContainers(ctx, nil)
	if err != nil {
		return fmt.Errorf("stop pods: %w", err)
	}
	errs := make([]error, len(sandboxes))
	var all sync.WaitGroup
	for i, s := range sandboxes {
		seconds := int64(podstate.Grace(strangerOf(s)) / time.Second)
		all.Go(func() {
			failed := make([]error, len(containers))
			var some sync.WaitGroup
			for j, c := range containers {
				if c.PodSandboxId == s.Id && c.State == runtimeapi.ContainerState_CONTAINER_RUNNING {
					some.Go(func() { failed[j] = k.runtime.StopContainer(ctx, c.Id, seconds) })
				}
			}
			some.Wait()
			errs[i] = errors.Join(errors.Join(failed...), k.runtime.StopPodSandbox(ctx, s.Id))
		})
	}
	all.Wait()
	if err := errors.Join(errors.Join(errs...), k.rememberStopped(ctx, sandboxes, containers)); err != nil {
		return fmt.Errorf("stop pods: %w", err)
	}
	return nil
}
