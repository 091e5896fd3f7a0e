package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// These are a kubelet's defaults.
const (
	leaseInterval  = 10 * time.Second
	statusInterval = 5 * time.Minute
)

// node is a simulated kubelet.
type node struct {
	*cluster
	client client.Client
	name   string
	number int
	lastIP byte
}

// startNode registers a node, which runs until ctx is canceled.
func (c *cluster) startNode(ctx context.Context, number int) error {
	object := newNode(number)
	own, err := c.connect("system:node:"+object.Name, authn.GroupNodes)
	if err != nil {
		return err
	}
	n := &node{cluster: c, client: own, name: object.Name, number: number}
	if _, err := client.For(own, kind.Node).Create(ctx, object); err != nil {
		return err
	}
	lease, err := client.For(own, kind.Lease).Create(ctx, &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{Namespace: corev1.NamespaceNodeLease, Name: n.name},
		Spec:       coordinationv1.LeaseSpec{HolderIdentity: &n.name, LeaseDurationSeconds: new(int32(40)), RenewTime: new(metav1.NowMicro())},
	})
	if err != nil {
		return err
	}
	c.registered.Add(1)
	c.background.Go(func() {
		defer own.Close()
		var watches sync.WaitGroup
		defer watches.Wait()
		watches.Go(func() { follow(ctx, c, own, kind.Node, "metadata.name="+n.name, func(*corev1.Node) {}) })
		watches.Go(func() {
			follow(ctx, c, own, kind.Pod, "spec.nodeName="+n.name, func(pod *corev1.Pod) { n.syncPod(ctx, pod) })
		})
		n.sendHeartbeats(ctx, lease)
	})
	return nil
}

// follow passes on the objects that match a field selector, and their changes, until ctx is canceled. Unlike an informer, it keeps none.
func follow[T kind.Instance](ctx context.Context, c *cluster, api client.Client, t kind.Type[T], selector string, handle func(T)) {
	watch := func() error {
		options := metav1.ListOptions{FieldSelector: selector, AllowWatchBookmarks: true}
		w, err := api.Watch(ctx, &client.Request{Verb: client.Watch, Kind: t.Kind(), List: options})
		if err != nil {
			return err
		}
		defer w.Close()
		for {
			event, err := w.Next(ctx)
			if err != nil {
				return err
			}
			if event.Type == client.Added || event.Type == client.Modified {
				handle(event.Object.(T))
			}
		}
	}
	rungroup.Retry(ctx, func() bool {
		if err := watch(); !errors.Is(err, io.EOF) {
			_ = c.timed("watch "+selector, func() error { return err }) // timed records the error
		}
		return false
	})
}

func (n *node) sendHeartbeats(ctx context.Context, lease *coordinationv1.Lease) {
	leases, statusDue := client.For(n.client, kind.Lease), time.Now().Add(rand.N(statusInterval))
	for next := time.Now().Add(rand.N(leaseInterval)); rungroup.Sleep(ctx, time.Until(next)); {
		next = time.Now().Add(leaseInterval)
		n.write(ctx, "renew a Lease", func() error {
			lease.Spec.RenewTime = new(metav1.NowMicro())
			written, err := leases.Update(ctx, lease)
			if apierrors.IsConflict(err) { // an earlier response was lost
				written, err = leases.Get(ctx, lease.Namespace, lease.Name)
			}
			if err == nil {
				lease = written
			}
			return err
		})
		if time.Now().After(statusDue) {
			statusDue = statusDue.Add(statusInterval)
			n.write(ctx, "patch a node's status", func() error { return n.reportStatus(ctx) })
		}
	}
}

func (n *node) reportStatus(ctx context.Context) error {
	const patch = `{"status":{"conditions":[{"type":"Ready","status":"True","lastHeartbeatTime":%q}]}}`
	_, err := n.client.Do(ctx, &client.Request{
		Verb: client.Patch, Kind: kind.Node.Kind(), Name: n.name, Subresource: "status",
		PatchType: types.StrategicMergePatchType, PatchData: fmt.Appendf(nil, patch, time.Now().Format(time.RFC3339)),
	})
	return err
}

func (n *node) syncPod(ctx context.Context, pod *corev1.Pod) {
	pods := client.For(n.client, kind.Pod)
	switch grace := pod.DeletionGracePeriodSeconds; {
	case grace != nil && *grace > 0:
		n.write(ctx, "delete a pod", func() error { return pods.Delete(ctx, pod.Namespace, pod.Name, client.GracePeriod(0)) })
	case grace == nil && pod.Status.Phase == corev1.PodPending:
		n.lastIP++
		setReady(pod, fmt.Sprintf("10.%d.%d.%d", n.number/256, n.number%256, n.lastIP))
		n.write(ctx, "update a pod's status", func() error {
			_, err := pods.UpdateStatus(ctx, pod)
			if err == nil {
				n.started.Add(1)
			}
			return err
		})
	}
}

// write repeats a request until it succeeds, or its object has changed. The watch then reports that.
func (n *node) write(ctx context.Context, name string, request func() error) {
	rungroup.Retry(ctx, func() bool {
		err := n.timed(name, func() error {
			if err := request(); !apierrors.IsConflict(err) {
				return client.IgnoreNotFound(err)
			}
			return nil
		})
		if err != nil && ctx.Err() == nil {
			n.progress.Printf("%s: %s: %v", n.name, name, err)
		}
		return err == nil
	})
}
