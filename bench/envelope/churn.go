package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/bench/internal/measure"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// The operations that are not writes.
const (
	getPod        = "get a pod"
	listNamespace = "list a namespace's pods"
	listAll       = "list all pods"
	startPod      = "start a pod"
)

const pageSize = 10_000

// latencies collects how long operations took, by their name.
type latencies struct {
	running atomic.Int64

	mu    sync.Mutex
	times map[string][]time.Duration
	err   error // the first
}

// timed records an operation that begins during the churn step.
func (c *cluster) timed(name string, operation func() error) error {
	l, start := c.latencies.Load(), time.Now()
	if l == nil {
		return operation()
	}
	l.running.Add(1)
	defer l.running.Add(-1)
	err := operation()
	took := time.Since(start)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.times[name] = append(l.times[name], took)
	if err != nil {
		l.err = cmp.Or(l.err, fmt.Errorf("%s: %w", name, err))
	}
	return err
}

func (c *cluster) runChurn(ctx context.Context) error {
	var starting sync.Map // by name, a channel to close when the pod is ready
	c.background.Go(func() {
		follow(ctx, c, c.admin, kind.Pod, "metadata.namespace=default,status.phase=Running", func(pod *corev1.Pod) {
			if ready, ok := starting.LoadAndDelete(pod.Name); ok {
				close(ready.(chan struct{}))
			}
		})
	})
	l := &latencies{times: map[string][]time.Duration{}}
	s, err := c.step("churn", func() error {
		c.latencies.Store(l)
		defer c.latencies.Store(nil)
		var loops sync.WaitGroup
		loops.Go(func() {
			c.repeat(ctx, time.Second/time.Duration(c.churn), func(i int) { c.churnPod(ctx, i, &starting) })
		})
		loops.Go(func() {
			c.repeat(ctx, 5*time.Second, func(i int) { c.list(ctx, listNamespace, namespaceOf(i*podsPerNamespace%c.pods)) })
		})
		loops.Go(func() { c.repeat(ctx, time.Minute, func(int) { c.list(ctx, listAll, metav1.NamespaceAll) }) })
		loops.Wait()
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	for l.running.Load() > 0 { // the server times requests out
		if !rungroup.Sleep(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
	c.reportCores("CPU with churn", s)
	return c.reportLatencies(l)
}

// repeat starts operations at a fixed rate, however long they take, and waits for them.
func (c *cluster) repeat(ctx context.Context, interval time.Duration, operation func(i int)) {
	var running sync.WaitGroup
	defer running.Wait()
	start := time.Now()
	for at := time.Duration(0); at < c.hold && rungroup.Sleep(ctx, at-time.Since(start)); at += interval {
		running.Go(func() { operation(int(at / interval)) })
	}
}

func (c *cluster) churnPod(ctx context.Context, number int, starting *sync.Map) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	pods, template, ready := client.For(c.admin, kind.Pod), newTemplate("churn"), make(chan struct{})
	pod := &corev1.Pod{ObjectMeta: template.ObjectMeta, Spec: template.Spec}
	pod.Namespace, pod.Name = metav1.NamespaceDefault, fmt.Sprintf("churn-%d", number)
	starting.Store(pod.Name, ready)
	err := c.timed(startPod, func() error {
		if err := c.timed("create a pod", func() error { return errorOf(pods.Create(ctx, pod)) }); err != nil {
			return err
		}
		select {
		case <-ready:
		case <-ctx.Done():
		}
		return ctx.Err()
	})
	if err == nil { // timed keeps the errors
		_ = c.timed(getPod, func() error { return errorOf(pods.Get(ctx, pod.Namespace, pod.Name)) })
		_ = c.timed("delete a pod", func() error { return pods.Delete(ctx, pod.Namespace, pod.Name) })
	}
}

// list reads and decodes all pages.
func (c *cluster) list(ctx context.Context, name, namespace string) {
	_ = c.timed(name, func() error { // timed records the error
		for token := ""; ; {
			page, err := client.For(c.admin, kind.Pod).List(ctx, client.InNamespace(namespace), client.Limit(pageSize), client.Continue(token))
			if token = page.Continue; err != nil || token == "" {
				return err
			}
		}
	})
}

func errorOf[T any](_ T, err error) error { return err }

// reportLatencies reports the 99th percentiles. For writes, it reports the slowest kind, which the many Lease renewals would otherwise
// hide.
func (c *cluster) reportLatencies(l *latencies) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	p99 := map[string]time.Duration{}
	for name, times := range l.times {
		_, p99[name] = measure.Quantiles(times)
	}
	report := func(name string, took time.Duration, objective int) {
		c.report(fmt.Sprintf("%s, 99th percentile (objective: %d s)", name, objective), float64(took), measure.Span)
		delete(p99, name)
	}
	report(startPod, p99[startPod], 5)
	report(listAll, p99[listAll], 30)
	report(listNamespace, p99[listNamespace], 30)
	report(getPod, p99[getPod], 1)
	report("write", slices.Max(slices.Collect(maps.Values(p99))), 1)
	return l.err
}
