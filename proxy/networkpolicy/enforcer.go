package networkpolicy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// resync is how often the rules are rewritten even if they have not changed.
	resync = time.Minute
	// linger is how long an admitted pod stays isolated while the cache does not have it. The cache may be behind, and a pod that was deleted
	// by force may still be running.
	linger = 10 * time.Minute
	// retry is the pause after a failure.
	retry = time.Second
	// batch is the pause after each update, in which changes of the cluster accumulate. Admit does not wait for it.
	batch = 100 * time.Millisecond
	// dnsPatience is how long the first rules wait for the addresses of the DNS servers.
	dnsPatience = 10 * time.Second
)

// Config configures an Enforcer. The zero value works.
type Config struct {
	// Logger receives reports of failures. Nil disables logging.
	Logger *zap.Logger
}

// Enforcer enforces NetworkPolicies for the pods of one node. A network namespace can have one.
type Enforcer struct {
	log        *zap.Logger
	write      func(context.Context, ruleset) error
	links      func() ([]link, error)
	admissions chan admission
	running    atomic.Bool
	view       atomic.Pointer[view]
	enforced   atomic.Pointer[map[netip.Addr]*corev1.Pod] // the pods that the kernel's rules account for
	linkRules  atomic.Pointer[linkRules]                  // nil while the kernel's rules isolate no pod
}

// linkRules are the rules of the link chain in the kernel, and the pods that they were derived for.
type linkRules struct {
	isolated map[direction][]netip.Addr
	rules    []string
}

type view struct {
	client     client.Client
	node       string
	pods       *controller.Informer[*corev1.Pod]
	namespaces *controller.Informer[*corev1.Namespace]
	policies   *controller.Informer[*networkingv1.NetworkPolicy]
	dns        *controller.Informer[*discoveryv1.EndpointSlice] // empty if the client cannot list them
}

// admission asks Run for rules that account for a pod. Without a pod, it only waits for the next update.
type admission struct {
	pod  *corev1.Pod
	done chan error
}

// admitted is a pod whose address is known from the kubelet, before it is in the pod's status and after a forced deletion.
type admitted struct {
	pod    *corev1.Pod
	seen   time.Time // when it was admitted, or found to be gone from the cache
	cached bool
}

// New checks that the machine meets the requirements. It changes nothing.
func New(cfg Config) (*Enforcer, error) {
	write, err := newTable()
	if err != nil {
		return nil, fmt.Errorf("networkpolicy: %w", err)
	}
	return newEnforcer(cfg, write), nil
}

func newEnforcer(cfg Config, write func(context.Context, ruleset) error) *Enforcer {
	return &Enforcer{log: cmp.Or(cfg.Logger, zap.NewNop()), write: write, links: listLinks, admissions: make(chan admission)}
}

// Run keeps the named node's rules in sync with the cluster until ctx ends, and then returns nil and leaves them in place. It may be
// called again after it has returned. The client needs permission to list and watch all pods, namespaces and NetworkPolicies, which
// keelson.Config.NetworkPolicy grants to nodes. Unless it may also list and watch the EndpointSlices of kube-system, as nodes may, no
// selector matches Keelson's DNS server.
func (e *Enforcer) Run(ctx context.Context, c client.Client, node string) error {
	if e.running.Swap(true) {
		return errors.New("networkpolicy: Run is already running")
	}
	defer e.running.Store(false)
	config := controller.InformerConfig{Logger: e.log}
	v := &view{
		client: c, node: node, dns: newDNSInformer(c, e.log), pods: controller.NewInformer(c, kind.Pod, config),
		namespaces: controller.NewInformer(c, kind.Namespace, config), policies: controller.NewInformer(c, kind.NetworkPolicy, config),
	}
	changes := make(chan struct{}, 1)
	changed := func() { rungroup.Notify(changes) }
	v.pods.OnChange(func(old, now *corev1.Pod) {
		addedOrRemoved := old == nil || now == nil || old.UID != now.UID
		if addedOrRemoved || !maps.Equal(old.Labels, now.Labels) || !slices.Equal(addressesOf(old), addressesOf(now)) {
			changed()
		}
	})
	v.namespaces.OnChange(func(_, _ *corev1.Namespace) { changed() })
	v.policies.OnChange(func(_, _ *networkingv1.NetworkPolicy) { changed() })
	v.dns.OnChange(func(_, _ *discoveryv1.EndpointSlice) { changed() })

	ctx, cancel := context.WithCancel(ctx)
	var informers sync.WaitGroup
	defer informers.Wait()
	defer cancel()
	for _, run := range []func(context.Context) error{v.pods.Run, v.namespaces.Run, v.policies.Run} {
		informers.Go(func() { _ = run(ctx) }) // it retries errors, and returns when ctx is done
	}
	if errors.Join(v.pods.Wait(ctx), v.namespaces.Wait(ctx), v.policies.Wait(ctx)) != nil {
		return nil
	}

	// Rules that were written without the DNS servers would interrupt DNS at each restart. But isolation does not depend on them.
	bounded, stop := context.WithTimeout(ctx, dnsPatience)
	defer stop()
	if _, err := listDNSSlices(bounded, c); isUnavailable(err) {
		e.log.Warn("egress rules for kube-dns do not match Keelson's DNS server: cannot list EndpointSlices", zap.Error(err))
	} else {
		informers.Go(func() { _ = v.dns.Run(ctx) })
		_ = v.dns.Wait(bounded) // the informer logs its failures, and the rules follow when it has synced
	}
	if ctx.Err() == nil {
		e.view.Store(v)
		e.enforce(ctx, v, changes)
	}
	return nil
}

// enforce keeps the kernel's rules up to date until ctx ends. Every admission gets exactly one result, which is nil only after the kernel
// has rules that were rendered after the admission arrived. That keeps a pod from starting before it is isolated.
func (e *Enforcer) enforce(ctx context.Context, v *view, changes <-chan struct{}) {
	local := map[netip.Addr]admitted{}
	var written ruleset
	var writtenAt time.Time
	var waiting []admission
	for {
		// The periodic rewrite repairs a table that another process has changed. Links cause no event, so they are checked when a pod is
		// about to start: its sandbox may have created one.
		state := v.snapshot(local)
		var err error
		rules := render(state)
		stale := time.Since(writtenAt) >= resync || !reflect.DeepEqual(rules, written)
		if stale || (len(waiting) > 0 && e.linksChanged()) {
			bounded, cancel := context.WithTimeout(ctx, resync)
			err = e.apply(bounded, rules)
			cancel()
			written, writtenAt = rules, time.Now()
		}

		// After a failure, the zero writtenAt makes the next round write again, although written equals the rules.
		next := time.Until(writtenAt.Add(resync))
		if err == nil {
			e.enforced.Store(&state.pods)
		} else if writtenAt, next = (time.Time{}), retry; ctx.Err() == nil {
			e.log.Warn("cannot update the NetworkPolicy rules: the old ones stay, and no new pod starts", zap.Error(err))
		}
		for _, a := range waiting {
			a.done <- err
		}

		if waiting = e.wait(ctx, changes, next); ctx.Err() != nil {
			for _, a := range waiting {
				a.done <- ctx.Err()
			}
			return
		}

		// The status of these pods may not have their addresses yet. Record them for the next round, which also sends the results.
		for _, a := range waiting {
			if a.pod == nil {
				continue
			}
			maps.DeleteFunc(local, func(_ netip.Addr, old admitted) bool { return old.pod.UID == a.pod.UID }) // those of an earlier sandbox
			for _, address := range ownAddresses(a.pod) {
				local[address] = admitted{pod: a.pod, seen: time.Now()}
			}
		}
	}
}

// apply writes rules, with a chain for the links that the node has now.
func (e *Enforcer) apply(ctx context.Context, rules ruleset) error {
	var applied *linkRules
	if len(rules.isolated) > 0 {
		links, err := e.links()
		if err != nil {
			return fmt.Errorf("list the network interfaces: %w", err)
		}
		c := linkChain(rules.isolated, links)
		rules.chains = append(slices.Clip(rules.chains), c)
		applied = &linkRules{rules.isolated, c.rules}
	}
	if err := e.write(ctx, rules); err != nil {
		return err
	}
	e.linkRules.Store(applied)
	return nil
}

// linksChanged reports whether the link chain is outdated, or may be. After a reboot, the rules are written before the first sandbox
// creates the bridge, and nothing else changes if that pod gets its old address.
func (e *Enforcer) linksChanged() bool {
	applied := e.linkRules.Load()
	if applied == nil {
		return false
	}
	links, err := e.links()
	return err != nil || !slices.Equal(linkChain(applied.isolated, links).rules, applied.rules)
}

// wait blocks until the next update is due, and returns the admissions that wait for it.
func (e *Enforcer) wait(ctx context.Context, changes <-chan struct{}, limit time.Duration) (waiting []admission) {
	paused, due := time.After(batch), time.After(limit)
	var changed <-chan struct{}
	for len(waiting) == 0 {
		select {
		case <-ctx.Done():
			return nil
		case <-due:
			return nil
		case <-paused:
			changed = changes
		case <-changed:
			return nil
		case a := <-e.admissions:
			waiting = append(waiting, a)
		}
	}
	for {
		select {
		case a := <-e.admissions:
			waiting = append(waiting, a)
		default:
			return waiting
		}
	}
}

// snapshot combines the caches with the admitted pods, and forgets those that have been gone for a while. Of two pods that claim an
// address, the newer one has it, unless the older one is admitted and still there.
func (v *view) snapshot(local map[netip.Addr]admitted) cluster {
	state := cluster{node: v.node, pods: map[netip.Addr]*corev1.Pod{}, namespaces: labelsByName(v.namespaces.List()), policies: v.policies.List()}
	state.dns = dnsEndpoints(v.dns.List())
	claim := func(address netip.Addr, pod *corev1.Pod) {
		if other := state.pods[address]; other == nil || !other.CreationTimestamp.After(pod.CreationTimestamp.Time) {
			state.pods[address] = pod
		}
	}
	for _, pod := range v.pods.List() {
		for _, address := range ownAddresses(pod) {
			claim(address, pod)
		}
	}
	for address, a := range local {
		switch cached, ok := v.pods.Get(a.pod.Namespace, a.pod.Name); {
		case ok && cached.UID == a.pod.UID && !controller.PodEnded(cached):
			local[address], state.pods[address] = admitted{pod: cached, cached: true}, cached
		case a.cached:
			local[address] = admitted{pod: a.pod, seen: time.Now()}
			claim(address, a.pod)
		case time.Since(a.seen) < linger, static(a.pod): // a static pod may have no mirror pod; the next pod with its address replaces it
			claim(address, a.pod)
		default:
			delete(local, address)
		}
	}
	return state
}

// ownAddresses returns the addresses that identify a pod.
func ownAddresses(pod *corev1.Pod) []netip.Addr {
	if pod.Spec.HostNetwork {
		return nil
	}
	return addressesOf(pod)
}

// Admit returns once the kernel enforces all policies that exist now for a pod of this node, with the addresses in its status.
// It waits for Run. It needs no API server to admit a running pod again.
func (e *Enforcer) Admit(ctx context.Context, pod *corev1.Pod) error {
	addresses := ownAddresses(pod)
	if len(addresses) == 0 {
		return nil
	}
	var err error
	switch covered := (pod.Status.Phase == corev1.PodRunning || static(pod)) && e.covers(pod.UID, addresses); {
	case !covered:
		err = e.admit(ctx, pod)
	case e.linksChanged():
		err = e.request(ctx, nil)
	}
	if err != nil {
		return fmt.Errorf("enforce NetworkPolicies: %w", err)
	}
	return nil
}

func (e *Enforcer) covers(uid types.UID, addresses []netip.Addr) bool {
	enforced := e.enforced.Load()
	return !slices.ContainsFunc(addresses, func(address netip.Addr) bool {
		if enforced == nil || (*enforced)[address] == nil {
			return true
		}
		pod := (*enforced)[address]
		return pod.UID != uid && pod.Annotations[corev1.MirrorPodAnnotationKey] != string(uid)
	})
}

// static reports whether a pod that the kubelet runs is a static pod, which is not in the API.
func static(pod *corev1.Pod) bool {
	return pod.ResourceVersion == "" && pod.UID != "" && pod.Annotations["kubernetes.io/config.hash"] == string(pod.UID)
}

func (e *Enforcer) admit(ctx context.Context, pod *corev1.Pod) error {
	if e.view.Load() == nil {
		if err := e.request(ctx, nil); err != nil {
			return err
		}
	}
	v := e.view.Load()
	stored, err := client.For(v.client, kind.NetworkPolicy).List(ctx, client.InNamespace(pod.Namespace))
	if err != nil {
		return err
	}
	for _, policy := range stored.Items { // the cache may not have one that was created just before the pod
		if _, err := v.policies.WaitFor(ctx, policy.Namespace, policy.Name, func(cached *networkingv1.NetworkPolicy, exists bool) bool {
			return exists && cached.UID == policy.UID && cached.Generation >= policy.Generation
		}); err != nil {
			return fmt.Errorf("wait for NetworkPolicy %s: %w", policy.Name, err)
		}
	}
	return e.request(ctx, pod)
}

func (e *Enforcer) request(ctx context.Context, pod *corev1.Pod) error {
	a := admission{pod, make(chan error, 1)}
	select {
	case e.admissions <- a:
	case <-ctx.Done():
		return fmt.Errorf("pods, namespaces and NetworkPolicies could not be listed; is keelson.Config.NetworkPolicy set on the control plane? %w", ctx.Err())
	}
	select {
	case err := <-a.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Remove deletes the rules, which opens all pods of the node. Call it after Run has returned.
func (e *Enforcer) Remove(ctx context.Context) error {
	e.enforced.Store(nil)
	return e.apply(ctx, ruleset{})
}
