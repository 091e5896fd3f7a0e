package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/bench/internal/controlplane"
	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// result is what one agent achieved in one round.
type result struct {
	one, all             time.Duration // until the pods were ready
	agentCPU, runtimeCPU time.Duration // in an idle second
	memory               int64
}

// measureAgent starts a cluster with one node that the agent runs, measures it, and removes it.
func measureAgent(ctx context.Context, o options, a agent) (r result, err error) {
	dir, err := os.MkdirTemp("/var/lib", "bench") // it disappears with the mount namespace, whatever is mounted in it
	if err != nil {
		return r, err
	}
	cluster, err := keelson.New(keelson.Config{Listen: o.address + ":0"})
	if err != nil {
		return r, err
	}
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute+2*o.idle)
	ended := make(chan error, 1)
	go func() { ended <- cluster.Run(ctx) }()
	defer func() {
		cancel()
		err = errors.Join(err, <-ended)
	}()
	args, err := a.command(ctx, o, cluster, dir)
	if err != nil {
		return r, err
	}
	program, err := controlplane.Execute(args[0], filepath.Join(dir, "log"), "", args[1:]...)
	if err != nil {
		return r, err
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w; its log ends with:\n%s", err, program.Said())
		}
		err = errors.Join(err, program.Stop())
	}()
	go func() {
		<-program.Exited
		cancel()
	}()

	if err := awaitNode(ctx, cluster.Client()); err != nil {
		return r, fmt.Errorf("wait for the node: %w", err)
	}
	pods := client.For(cluster.Client(), kind.Pod)
	for range 2 { // the first pod also creates the bridge and fills caches
		if r.one, err = startPods(ctx, pods, 1); err != nil {
			return r, err
		}
		if err := deletePods(ctx, pods); err != nil {
			return r, err
		}
	}
	if r.all, err = startPods(ctx, pods, o.pods); err != nil {
		return r, err
	}
	if err := r.measureIdle(ctx, o, program.PID()); err != nil {
		return r, err
	}
	if err := deletePods(ctx, pods); err != nil {
		return r, err
	}
	return r, pause(ctx, o.idle/4) // sandboxes are removed after their pods
}

func (r *result) measureIdle(ctx context.Context, o options, pid int) error {
	var agent, runtime [2]measure.Usage
	for i, d := range []time.Duration{o.idle / 2, o.idle} {
		err := pause(ctx, d)
		if err != nil {
			return err
		}
		if agent[i], err = measure.Of(pid); err != nil {
			return err
		}
		if runtime[i], err = measure.Of(o.runtimePID); err != nil {
			return err
		}
	}
	perSecond := func(u [2]measure.Usage) time.Duration {
		return time.Duration(float64(u[1].CPU-u[0].CPU) / o.idle.Seconds())
	}
	r.agentCPU, r.runtimeCPU, r.memory = perSecond(agent), perSecond(runtime), agent[1].Resident
	return nil
}

func awaitNode(ctx context.Context, c client.Client) error {
	return wait.PollUntilContextCancel(ctx, 100*time.Millisecond, true, func(ctx context.Context) (bool, error) {
		node, err := client.For(c, kind.Node).Get(ctx, "", nodeName)
		return err == nil && slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
			return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
		}), client.IgnoreNotFound(err)
	})
}

// startPods returns how long n pods take to become ready.
func startPods(ctx context.Context, pods client.Typed[*corev1.Pod], n int) (time.Duration, error) {
	began := time.Now()
	for i := range n {
		if _, err := pods.Create(ctx, &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "pod-" + strconv.Itoa(i)},
			Spec: corev1.PodSpec{
				NodeName: nodeName, TerminationGracePeriodSeconds: new(int64(1)),
				Containers: []corev1.Container{{Name: "main", Image: "example.com/busybox:1"}},
			},
		}); err != nil {
			return 0, err
		}
	}
	err := awaitPods(ctx, pods, func(pod *corev1.Pod) bool {
		return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
			return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
		})
	})
	if err != nil {
		return 0, fmt.Errorf("wait for %d pods to be ready: %w", n, err)
	}
	return time.Since(began), nil
}

func deletePods(ctx context.Context, pods client.Typed[*corev1.Pod]) error {
	if err := pods.DeleteAll(ctx, client.InNamespace("default")); err != nil {
		return err
	}
	return awaitPods(ctx, pods, func(*corev1.Pod) bool { return false })
}

// awaitPods waits until every pod that exists is done. A list in the server's process copies no objects.
func awaitPods(ctx context.Context, pods client.Typed[*corev1.Pod], done func(*corev1.Pod) bool) error {
	return wait.PollUntilContextCancel(ctx, 10*time.Millisecond, true, func(ctx context.Context) (bool, error) {
		page, err := pods.List(ctx)
		return !slices.ContainsFunc(page.Items, func(pod *corev1.Pod) bool { return !done(pod) }), err
	})
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
