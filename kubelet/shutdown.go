package kubelet

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/kubelet/internal/logind"
)

// reportTime follows Config.ShutdownGracePeriod: pods that used all their time are killed then, and their status is written.
const reportTime = minimumGrace + time.Second

// watchShutdown terminates the pods before the machine shuts down, if Config asks for that. The node keeps running while logind is unavailable.
func (k *Kubelet) watchShutdown(ctx context.Context) {
	if k.config.ShutdownGracePeriod == 0 {
		return
	}
	reported := ""
	for delay := time.Second; ; delay = min(2*delay, 30*time.Second) {
		err := k.followLogind(ctx)
		if ctx.Err() != nil {
			return
		}
		if message := fmt.Sprintf("Graceful node shutdown needs systemd-logind: %v; start systemd-logind.service, or set ShutdownGracePeriod to 0", err); message != reported {
			reported = message
			k.logger.Error(message)
			k.nodeEvent(corev1.EventTypeWarning, "GracefulShutdownUnavailable", message)
		}
		if !rungroup.Sleep(ctx, delay) {
			return
		}
	}
}

// followLogind holds an inhibitor lock except while a shutdown is under way and the pods have been terminated. It returns when the connection fails.
func (k *Kubelet) followLogind(ctx context.Context) error {
	conn, err := logind.Connect(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	down, err := conn.ShuttingDown(ctx)
	if err != nil {
		return err
	}
	total, forCritical := k.config.ShutdownGracePeriod, k.config.ShutdownGracePeriodCriticalPods
	if limit, err := conn.RaiseMaxDelay(ctx, total+reportTime, k.logindDir); err != nil && limit < total {
		if limit == 0 {
			return err
		}
		message := fmt.Sprintf("Pods have only %v to terminate at a shutdown: %v; set InhibitDelayMaxSec=%.0f in logind.conf", limit, err, total.Seconds())
		k.logger.Warn(message)
		k.nodeEvent(corev1.EventTypeWarning, "ShutdownGracePeriodLimited", message)
		total, forCritical = limit, time.Duration(float64(forCritical)*float64(limit)/float64(total))
	}
	for {
		if k.announceShutdown(down); down {
			k.shutDownPods(ctx, total, forCritical)
			err = conn.Release()
		} else {
			err = conn.Inhibit(ctx)
		}
		if err == nil {
			down, err = conn.Next(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// announceShutdown marks the node as not ready and makes it reject new pods, or reverts that.
func (k *Kubelet) announceShutdown(down bool) {
	if k.shuttingDown.Swap(down) == down {
		return
	}
	message := "The shutdown was canceled"
	if down {
		message = "The node is shutting down"
	}
	k.logger.Warn(message)
	k.nodeEvent(corev1.EventTypeNormal, "Shutdown", message)
	rungroup.Notify(k.nodeStale)
}

// shutDownPods terminates the regular pods and then the critical ones. Each phase lasts until its pods have stopped, or its share of total
// has elapsed.
func (k *Kubelet) shutDownPods(ctx context.Context, total, forCritical time.Duration) {
	k.shutDownGroup(ctx, total-forCritical, false)
	k.shutDownGroup(ctx, forCritical, true)
	k.awaitShutdown(ctx, k.all(), reportTime)
}

func (k *Kubelet) shutDownGroup(ctx context.Context, period time.Duration, criticalPods bool) {
	group := slices.DeleteFunc(k.all(), func(w *worker) bool {
		pod, _, _ := w.snapshot()
		return critical(pod) != criticalPods
	})
	for _, w := range group {
		w.shutDown(period)
	}
	k.awaitShutdown(ctx, group, period)
}

// awaitShutdown waits for at most limit until pods have stopped, have reported that, and have had their CSI volumes unmounted: the drivers
// are usually critical pods.
func (k *Kubelet) awaitShutdown(ctx context.Context, group []*worker, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		mounted := k.csi.Pods()
		group = slices.DeleteFunc(group, func(w *worker) bool {
			return k.worker(w.uid) != w || (w.finished() && !slices.Contains(mounted, w.uid))
		})
		if len(group) == 0 {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// shutDown fails the pod, unless it has finished, and gives it at most period to terminate.
func (w *worker) shutDown(period time.Duration) {
	w.mu.Lock()
	active := w.failed == nil && !podstate.Terminal(&w.pod.Status) && (w.latest == nil || !podstate.Terminal(w.latest))
	if active {
		w.failed = &podstate.Failure{Reason: "Terminated", Message: "Pod was terminated in response to imminent node shutdown."}
		w.shutdownBy = time.Now().Add(min(period, podstate.Grace(w.pod)))
	}
	w.mu.Unlock()
	rungroup.Notify(w.wake)
}

// finished reports whether the pod has a final status, and the kubelet has tried to write it.
func (w *worker) finished() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latest != nil && podstate.Terminal(w.latest) && w.sent == w.latest
}
