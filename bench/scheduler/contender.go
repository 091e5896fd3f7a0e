package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/bench/internal/controlplane"
	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// contender is a cluster whose scheduler is started and stopped.
type contender struct {
	*controlplane.Plane
	client    *kubernetes.Clientset
	scheduler string // kube-scheduler's binary
}

// startScheduler starts the cluster's scheduler. stop stops it, and may be called only once.
func (c *contender) startScheduler() (stop func() error, err error) {
	if c.Kind == controlplane.Keelson {
		schedule := func(start bool) error { return c.Own[0].RPC.Call("Member.Schedule", start, &struct{}{}) }
		return func() error { return schedule(false) }, schedule(true)
	}
	kubeconfig, err := c.Kubeconfig(pki.Request{CommonName: "system:kube-scheduler"})
	if err != nil {
		return nil, err
	}
	p, err := c.Scheduler(c.scheduler, kubeconfig)
	if err != nil {
		return nil, err
	}
	return func() error {
		c.Programs = slices.DeleteFunc(c.Programs, func(one *controlplane.Program) bool { return one == p })
		return p.Stop()
	}, nil
}

// moment is when a measurement begins or ends.
type moment struct {
	at  time.Time
	cpu time.Duration
}

func (c *contender) now() (moment, error) {
	used, err := c.Used()
	return moment{time.Now(), used.CPU}, err
}

// schedule makes the scheduler place n pending pods, and measures the time from the first binding to the last. If they preempt other pods,
// the time starts with the first eviction. then is called before the scheduler stops.
func (c *contender) schedule(ctx context.Context, n int, preempts bool, then func() error) (s measure.Sample, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	bindings, err := watchPods(ctx, c.client, namespace)
	if err != nil {
		return s, err
	}
	defer bindings.close()
	leaving, err := watchPods(ctx, c.client, heldNamespace)
	if err != nil {
		return s, err
	}
	defer leaving.close()
	started, err := c.now()
	if err != nil {
		return s, err
	}
	stop, err := c.startScheduler()
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, stop()) }()
	bound := 0
	if preempts {
		_, err = leaving.next(ctx)
	} else {
		bound, err = 1, bindings.bound(ctx)
	}
	if err != nil {
		return s, fmt.Errorf("bench: no pod is placed: %w%s", err, c.said())
	}
	begin, err := c.now()
	if err != nil {
		return s, err
	}
	heard, err := c.revision(ctx)
	if err != nil {
		return s, err
	}
	early := bound // pods that were bound by then; the watch reports them later
	for ; bound < n; bound++ {
		if err := bindings.bound(ctx); err != nil {
			return s, fmt.Errorf("bench: %d of %d pods are bound: %w%s", bound, n, err, c.said())
		}
		if early < bound {
			continue
		}
		if at, err := bindings.revision(); err != nil {
			return s, err
		} else if at <= heard {
			early++
		}
	}
	if early == n { // there is no time between the first and the last
		begin, early = started, 0
	}
	end, err := c.now()
	if err != nil {
		return s, err
	}
	return measure.Sample{Ops: n - early, Elapsed: end.at.Sub(begin.at), CPU: end.cpu - begin.cpu}, then()
}

// revision returns the revision of the newest change.
func (c *contender) revision(ctx context.Context) (int64, error) {
	list, err := c.client.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{Limit: 1})
	if err != nil {
		return 0, err
	}
	return client.ParseRevision(list.ResourceVersion)
}

// said returns kube-scheduler's latest output.
func (c *contender) said() string {
	if c.Kind == controlplane.Keelson || len(c.Programs) < 2 {
		return ""
	}
	return "; kube-scheduler said:\n" + c.Programs[len(c.Programs)-1].Said()
}
