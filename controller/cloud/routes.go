package cloud

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

const (
	checkRoutes  = 5 * time.Minute // how often routes are listed although no node changed
	routesAtOnce = 50              // the number of concurrent calls
)

// routes reconciles the routes to the nodes' pod CIDRs. All routes are reconciled together, so its key names no object.
type routes struct {
	provider Routes
	client   client.Client
	nodes    *controller.Informer[*corev1.Node]
	recorder *controller.Recorder
}

func newRoutes(m *controller.Manager, p Routes, cfg *Config) error {
	r := &routes{provider: p, client: m.Client(), nodes: controller.InformerFor(m, kind.Node), recorder: m.Recorder("route_controller")}
	all := controller.Key{Name: "routes"}
	c, err := controller.New(m, "cloudroutes", r, controller.Config{BaseDelay: time.Second, MaxDelay: time.Minute, Timeout: cfg.Timeout},
		controller.Watches(kind.Node, func(*corev1.Node) []controller.Key { return []controller.Key{all} }, controller.Where(func(old, now *corev1.Node) bool {
			return old == nil || now == nil || old.UID != now.UID || !slices.Equal(old.Spec.PodCIDRs, now.Spec.PodCIDRs) ||
				!slices.Equal(old.Status.Addresses, now.Status.Addresses) || reachable(old) != reachable(now)
		})))
	if err == nil {
		c.Enqueue(all) // nodes that were deleted in the meantime may have left routes
	}
	return err
}

// Reconcile implements controller.Reconciler for all nodes.
func (r *routes) Reconcile(ctx context.Context, _ controller.Key) (controller.Result, error) {
	have, err := r.provider.ListRoutes(ctx)
	if err != nil {
		return controller.Result{}, fmt.Errorf("list routes: %w", err)
	}
	nodes := r.nodes.List()
	missing, needless := compareRoutes(nodes, have)
	dropErr := inTurns(len(needless), func(i int) error { // first, since another node may have the CIDR now
		err := r.provider.DeleteRoute(ctx, needless[i])
		if err == nil || errors.Is(err, ErrNotFound) {
			return nil
		}
		return fmt.Errorf("delete the route to %s by node %s: %w", needless[i].Range, needless[i].Node, err)
	})
	failed := make([]error, len(missing))
	addErr := inTurns(len(missing), func(i int) error {
		failed[i] = errors.New("the cloud's code panicked") // unless it returns
		failed[i] = r.provider.CreateRoute(ctx, missing[i])
		return failed[i]
	})
	without := map[string]error{}
	for i, route := range missing {
		if failed[i] != nil {
			without[route.Node] = failed[i]
		}
	}
	ranged := slices.ContainsFunc(nodes, func(n *corev1.Node) bool { return len(n.Spec.PodCIDRs) > 0 })
	tellErr := inTurns(len(nodes), func(i int) error {
		n := nodes[i]
		if !ranged && reachable(n) == "" {
			return nil // this cluster allocates no pod CIDRs, so pods do not wait for routes
		}
		if failure := without[n.Name]; failure != nil {
			r.recorder.Event(n, corev1.EventTypeWarning, "FailedToCreateRoute", "Could not create a route to the pods of node %s: %v", n.Name, failure)
		}
		return r.tell(ctx, n, without[n.Name])
	})
	return controller.Result{RequeueAfter: checkRoutes}, errors.Join(dropErr, addErr, tellErr)
}

// tell updates a node's NetworkUnavailable condition.
func (r *routes) tell(ctx context.Context, n *corev1.Node, failure error) error {
	want := corev1.NodeCondition{
		Type: corev1.NodeNetworkUnavailable, Status: corev1.ConditionFalse, Reason: "RouteCreated", Message: "the cloud has a route to the node's pods",
	}
	switch {
	case len(n.Spec.PodCIDRs) == 0:
		want.Status, want.Reason, want.Message = corev1.ConditionTrue, "NoRouteCreated", "the node has no range of addresses for its pods (spec.podCIDRs)"
	case failure != nil:
		want.Status, want.Reason, want.Message = corev1.ConditionTrue, "NoRouteCreated", "failed to create a route to the node's pod CIDR"
	}
	if n.DeletionTimestamp != nil || reachable(n) == want.Status {
		return nil
	}
	return controller.WriteStatus(ctx, r.client, kind.Node, n, func(now *corev1.Node) {
		want.LastTransitionTime = metav1.Now()
		want.LastHeartbeatTime = want.LastTransitionTime
		i := slices.IndexFunc(now.Status.Conditions, func(c corev1.NodeCondition) bool { return c.Type == want.Type })
		if i < 0 {
			now.Status.Conditions = slices.Insert(now.Status.Conditions, 0, want) // scripts expect Ready to be the last
			return
		}
		now.Status.Conditions[i] = want
	})
}

// reachable returns the status of a node's NetworkUnavailable condition, or "" if it has none.
func reachable(n *corev1.Node) corev1.ConditionStatus {
	for _, c := range n.Status.Conditions {
		if c.Type == corev1.NodeNetworkUnavailable {
			return c.Status
		}
	}
	return ""
}

// compareRoutes returns the routes that nodes lack, and the existing routes that no node needs.
func compareRoutes(nodes []*corev1.Node, have []Route) (missing, needless []Route) {
	used := make([]bool, len(have))
	for _, n := range nodes {
		if n.DeletionTimestamp != nil {
			continue
		}
		for _, text := range n.Spec.PodCIDRs {
			to, err := netip.ParsePrefix(text)
			if err != nil {
				continue // the API server rejects invalid CIDRs
			}
			want := Route{Node: n.Name, Range: to.Masked(), Address: internalAddress(n, to.Addr().Is4())}
			i := slices.IndexFunc(have, func(r Route) bool {
				return r.Node == want.Node && r.Range == want.Range && (!r.Address.IsValid() || r.Address == want.Address)
			})
			if i < 0 {
				missing = append(missing, want)
				continue
			}
			used[i] = true
		}
	}
	for i, r := range have {
		if !used[i] {
			needless = append(needless, r)
		}
	}
	return missing, needless
}

// internalAddress returns a node's InternalIP in an IP family, or the zero Addr if it has none.
func internalAddress(n *corev1.Node, v4 bool) netip.Addr {
	for _, a := range n.Status.Addresses {
		if ip, err := netip.ParseAddr(a.Address); a.Type == corev1.NodeInternalIP && err == nil && ip.Is4() == v4 {
			return ip
		}
	}
	return netip.Addr{}
}

// inTurns calls f for each number from 0 to n-1, with limited concurrency, and returns the first error. A panic counts as an error, since
// the provider is application code.
func inTurns(n int, f func(i int) error) error {
	var first error
	for from := 0; from < n; from += routesAtOnce {
		err := controller.SideBySide(min(routesAtOnce, n-from), func(i int) (err error) {
			defer func() {
				if p := recover(); p != nil {
					err = fmt.Errorf("panic: %v", p)
				}
			}()
			return f(from + i)
		})
		if first == nil {
			first = err
		}
	}
	return first
}
