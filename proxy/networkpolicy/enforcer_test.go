package networkpolicy

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const denyAll = `{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {matchLabels: {app: db}}}}`

// addPod creates a pod with two named ports, and gives it addresses in its status.
func addPod(cp *controllertest.ControlPlane, namespace, name, app, node string, http int, addresses ...string) *corev1.Pod {
	cp.Apply(fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {namespace: %s, name: %s, labels: {app: %s}}, spec: {nodeName: %s, containers: [{name: c, image: i,
		ports: [{name: http, containerPort: %d}, {name: dns, containerPort: 81, protocol: UDP}]}]}}`, namespace, name, app, node, http))
	return controllertest.MutateStatus(cp, kind.Pod, namespace, name, func(p *corev1.Pod) { *p = *withAddresses(p, addresses...) })
}

func withAddresses(pod *corev1.Pod, addresses ...string) *corev1.Pod {
	pod = pod.DeepCopy()
	pod.Status.PodIPs = nil
	for _, address := range addresses {
		pod.Status.PodIP, pod.Status.PodIPs = addresses[0], append(pod.Status.PodIPs, corev1.PodIP{IP: address})
	}
	return pod
}

// run runs an enforcer for the node "one" until the test ends or stop is called.
func run(t *testing.T, e *Enforcer, c client.Client) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- e.Run(ctx, c, "one") }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-ended)
	})
	t.Cleanup(stop)
	return stop
}

type fakeTable struct {
	mu    sync.Mutex
	rules ruleset
	err   error
}

func (f *fakeTable) write(_ context.Context, rules ruleset) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.rules = rules
	}
	return f.err
}

func (f *fakeTable) reset(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rules, f.err = ruleset{}, err
}

func (f *fakeTable) isolates(address string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.rules.sets, func(s set) bool {
		return s.name == "ingress-ip" && slices.ContainsFunc(s.elements, func(e element) bool { return e.key == address })
	})
}

func admit(t *testing.T, e *Enforcer, pod *corev1.Pod, address string) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return e.Admit(ctx, withAddresses(pod, address))
}

func TestNewPodIsNeverOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, table := controllertest.New(t, controllertest.Remote(10*time.Second)), &fakeTable{}
		e := newEnforcer(Config{}, table.write)
		addPod(cp, "default", "old", "web", "one", 80, "10.0.0.5") // its status still has the address that is reused
		run(t, e, cp.Manager.Client())
		time.Sleep(time.Minute)

		cp.Apply(denyAll)
		pod := addPod(cp, "default", "new", "db", "one", 80)
		require.NoError(t, admit(t, e, pod, "10.0.0.5"))
		require.True(t, table.isolates("10.0.0.5"), "although the caches are behind")
		time.Sleep(time.Hour)
		require.True(t, table.isolates("10.0.0.5"), "although its status was never written")

		controllertest.Delete(cp, kind.Pod, "default", "new", client.GracePeriod(0))
		time.Sleep(time.Minute)
		require.True(t, table.isolates("10.0.0.5"), "it may still run after a forced deletion")
		time.Sleep(time.Hour)
		require.False(t, table.isolates("10.0.0.5"))
	})
}

func TestFailuresKeepPodsFromStarting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, table := controllertest.New(t, controllertest.Remote(time.Millisecond)), &fakeTable{}
		e := newEnforcer(Config{}, table.write)
		cp.Apply(denyAll)
		first, second := addPod(cp, "default", "first", "db", "one", 80), addPod(cp, "default", "second", "db", "one", 80)
		down := controllertest.Fault{Err: errors.New("connection refused")}

		outage := cp.Faults.Inject(down)
		run(t, e, cp.Manager.Client())
		require.ErrorContains(t, admit(t, e, first, "10.0.0.1"), "could not be listed")
		outage.Stop()
		require.NoError(t, admit(t, e, first, "10.0.0.1"))

		outage = cp.Faults.Inject(down)
		first = first.DeepCopy()
		first.Status.Phase = corev1.PodRunning
		require.NoError(t, admit(t, e, first, "10.0.0.1"), "its containers can restart without the API server")
		require.ErrorContains(t, admit(t, e, second, "10.0.0.2"), "connection refused")
		outage.Stop()

		table.reset(errors.New("nft failed"))
		require.ErrorContains(t, admit(t, e, second, "10.0.0.2"), "nft failed")
		require.ErrorContains(t, admit(t, e, second, "10.0.0.2"), "nft failed")
		table.reset(nil)
		require.NoError(t, admit(t, e, second, "10.0.0.2"))
		require.True(t, table.isolates("10.0.0.2"))
	})
}

func TestRulesSurviveRestartAndDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, table := controllertest.New(t), &fakeTable{}
		cp.Apply(denyAll)
		addPod(cp, "default", "db", "db", "one", 80, "10.0.0.1")
		addPod(cp, "default", "remote", "db", "two", 80, "10.0.1.1")
		stop := run(t, newEnforcer(Config{}, table.write), cp.Client)
		synctest.Wait()
		stop()
		require.True(t, table.isolates("10.0.0.1"))
		require.False(t, table.isolates("10.0.1.1"), "its own node does that")

		run(t, newEnforcer(Config{}, table.write), cp.Client)
		synctest.Wait()
		table.reset(nil)
		time.Sleep(resync + time.Second)
		require.True(t, table.isolates("10.0.0.1"))

		controllertest.Mutate(cp, kind.Pod, "default", "db", func(p *corev1.Pod) { p.Labels["app"] = "web" })
		time.Sleep(time.Second)
		require.False(t, table.isolates("10.0.0.1"))
	})
}

func TestStaticPodStaysIsolatedWithoutAMirrorPod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, table := controllertest.New(t), &fakeTable{}
		e := newEnforcer(Config{}, table.write)
		cp.Apply(denyAll)
		run(t, e, cp.Faults.Wrap(cp.Client))
		pod := &corev1.Pod{Spec: corev1.PodSpec{NodeName: "one"}}
		pod.Namespace, pod.Name, pod.UID, pod.Annotations = "default", "web-one", "abc", map[string]string{"kubernetes.io/config.hash": "abc"}
		pod.Labels = map[string]string{"app": "db"}
		require.NoError(t, admit(t, e, pod, "10.0.0.5"))
		time.Sleep(time.Hour)
		require.True(t, table.isolates("10.0.0.5"))
		cp.Faults.Inject(controllertest.Fault{Err: context.DeadlineExceeded})
		require.NoError(t, admit(t, e, pod, "10.0.0.5"), "its containers restart without the API server")
	})
}

func (f *fakeTable) closes(link string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.rules.chains, func(c chain) bool {
		return strings.Contains(strings.Join(c.rules, "\n"), fmt.Sprintf("oifname %q ip6 daddr fe80::/10", link))
	})
}

// After a reboot, a pod gets the address in its status again, on a bridge that did not exist when the rules were written.
func TestAdmitClosesANewLink(t *testing.T) {
	for _, phase := range []corev1.PodPhase{corev1.PodPending, corev1.PodRunning} {
		synctest.Test(t, func(t *testing.T) {
			cp, table := controllertest.New(t), &fakeTable{}
			var links atomic.Value
			links.Store([]link{})
			e := newEnforcer(Config{}, table.write)
			e.links = func() ([]link, error) { return links.Load().([]link), nil }
			cp.Apply(denyAll)
			pod := addPod(cp, "default", "db", "db", "one", 80, "10.0.0.2").DeepCopy()
			pod.Status.Phase = phase
			run(t, e, cp.Faults.Wrap(cp.Client))
			time.Sleep(time.Second)
			require.True(t, table.isolates("10.0.0.2"))
			if phase == corev1.PodRunning {
				cp.Faults.Inject(controllertest.Fault{Err: errors.New("connection refused")})
			}

			bridge := link{name: "br0", subnets: []netip.Prefix{netip.MustParsePrefix("10.0.0.1/24")}}
			links.Store([]link{bridge})
			require.NoError(t, admit(t, e, pod, "10.0.0.2"))
			require.True(t, table.closes("br0"), phase)

			table.reset(errors.New("nft failed"))
			links.Store([]link{bridge, {name: "veth1"}})
			require.NoError(t, admit(t, e, pod, "10.0.0.2"), "a link without isolated pods needs no write")
			links.Store([]link{{name: "br1", subnets: bridge.subnets}})
			require.ErrorContains(t, admit(t, e, pod, "10.0.0.2"), "nft failed")
			table.reset(nil)
			require.NoError(t, admit(t, e, pod, "10.0.0.2"))
			require.True(t, table.closes("br1"), phase)
		})
	}
}
