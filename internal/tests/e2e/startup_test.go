package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/nodeipam"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/tests/testport"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
	"github.com/keelson-dev/keelson/store"
)

// inMemory returns cfg with an HTTPS API that opens no socket.
func inMemory(cfg keelson.Config, address string) (keelson.Config, *memnet.Listener) {
	l := memnet.Listen(address)
	cfg.Listener = l
	return cfg, l
}

func applyManifest(t *testing.T, cluster *keelson.Cluster, manifest string) {
	t.Helper()
	_, err := client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(manifest))
	require.NoError(t, err)
}

const deadWebhook = `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: blocker}
webhooks:
- name: dead.example.com
  clientConfig: {url: "https://dead.example.com/"}
  rules: [{apiGroups: ["*"], apiVersions: ["*"], operations: ["*"], resources: ["*/*"]}]
  failurePolicy: Fail
  timeoutSeconds: 30
  sideEffects: None
  admissionReviewVersions: [v1]
`

// TestStoredObjectsDoNotPreventAStart corrupts the built-in objects, stores something that rejects their repair, and restarts at another
// address. The API must come up, and the cluster must heal once the obstacle is deleted.
func TestStoredObjectsDoNotPreventAStart(t *testing.T) {
	testenv.Long(t)
	refuse := func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("connection refused") }
	hang := func(ctx context.Context, _, _ string) (net.Conn, error) { <-ctx.Done(); return nil, ctx.Err() }
	for name, tt := range map[string]struct {
		manifest string
		kind     *kind.Kind
		dial     func(context.Context, string, string) (net.Conn, error)
	}{
		"quota": {kind: kind.ResourceQuota.Kind(), manifest: `
apiVersion: v1
kind: ResourceQuota
metadata: {name: blocker, namespace: default}
spec: {hard: {services: "0"}}
`},
		"policy": {kind: kind.ValidatingAdmissionPolicyBinding.Kind(), manifest: `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: blocker}
spec:
  matchConstraints: {resourceRules: [{apiGroups: ["*"], apiVersions: ["*"], operations: ["*"], resources: ["*/*"]}]}
  validations: [{expression: "false"}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: blocker}
spec: {policyName: blocker, validationActions: [Deny]}
`},
		"webhook that refuses": {kind: kind.ValidatingWebhookConfiguration.Kind(), manifest: deadWebhook, dial: refuse},
		"webhook that hangs":   {kind: kind.ValidatingWebhookConfiguration.Kind(), manifest: deadWebhook, dial: hang},
	} {
		t.Run(name, func(t *testing.T) {
			base := keelson.Config{DataDir: t.TempDir(), DialWebhook: tt.dial}
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				base.Nodes = []keelson.NodeConfig{{Name: "n", Runtime: runtimetest.New(runtimetest.Config{})}}
				cfg, _ := inMemory(base, "10.0.0.1:6443")
				cluster, stop := startStoppable(t, cfg)
				require.NoError(t, client.For(cluster.Client(), kind.Service).Delete(ctx, "default", "kubernetes"))
				require.NoError(t, client.For(cluster.Client(), kind.ClusterRole).Delete(ctx, "", "system:basic-user"))
				require.NoError(t, client.For(cluster.Client(), kind.ConfigMap).Delete(ctx, "kube-system", "extension-apiserver-authentication"))
				applyManifest(t, cluster, tt.manifest)
				time.Sleep(time.Second)
				stop()

				cfg, _ = inMemory(base, "10.0.0.2:6443")
				cluster = start(t, cfg)
				soon, cancel := context.WithTimeout(ctx, 5*time.Second)
				defer cancel()
				require.NoError(t, cluster.Ready(soon))
				time.Sleep(2 * time.Minute)
				require.ErrorContains(t, cluster.Health(), "Service kubernetes")

				namespace := ""
				if tt.kind == kind.ResourceQuota.Kind() {
					namespace = "default"
				}
				_, err := cluster.Client().Do(ctx, &client.Request{Verb: client.Delete, Kind: tt.kind, Namespace: namespace, Name: "blocker"})
				require.NoError(t, err)
				time.Sleep(2 * time.Minute)
				require.NoError(t, cluster.Health())
				svc, err := client.For(cluster.Client(), kind.Service).Get(ctx, "default", "kubernetes")
				require.NoError(t, err)
				require.Equal(t, "10.96.0.1", svc.Spec.ClusterIP)
				_, err = client.For(cluster.Client(), kind.ClusterRole).Get(ctx, "", "system:basic-user")
				require.NoError(t, err)
				_, err = client.For(cluster.Client(), kind.ConfigMap).Get(ctx, "kube-system", "extension-apiserver-authentication")
				require.NoError(t, err)
				servers, err := cluster.Servers(ctx)
				require.NoError(t, err)
				require.Equal(t, []string{"https://10.0.0.2:6443"}, servers)
				node, err := client.For(cluster.Client(), kind.Node).Get(ctx, "", "n")
				require.NoError(t, err)
				require.True(t, controller.NodeReady(node))
			})
		})
	}
}

func TestRestartWritesNothing(t *testing.T) {
	var writes []string
	var mu sync.Mutex
	base := keelson.Config{
		DataDir: t.TempDir(), Without: keelson.Controllers | keelson.Scheduler,
		NodeIPAM: nodeipam.Config{Ranges: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}},
		Admission: []admission.Plugin{{Name: "record", Validate: func(_ context.Context, r *admission.Request) error {
			mu.Lock()
			defer mu.Unlock()
			writes = append(writes, r.Kind.Name+" "+r.Name)
			return nil
		}}},
	}
	synctest.Test(t, func(t *testing.T) {
		for range 2 {
			writes = nil
			cfg, _ := inMemory(base, "10.0.0.1:6443")
			cluster, stop := startStoppable(t, cfg)
			require.NoError(t, cluster.Ready(t.Context()))
			time.Sleep(5 * time.Minute)
			stop()
		}
		require.Empty(t, writes)
	})
}

func TestChangesToTheAPIServiceAreUndone(t *testing.T) {
	for name, change := range map[string]func(*corev1.ServiceSpec){
		"selector": func(s *corev1.ServiceSpec) { s.Selector = map[string]string{"a": "b"} },
		"port":     func(s *corev1.ServiceSpec) { s.Ports[0].Name, s.Ports[0].Protocol = "other", corev1.ProtocolUDP },
		"ExternalName": func(s *corev1.ServiceSpec) {
			*s = corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: "example.com"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cfg, _ := inMemory(keelson.Config{}, "10.0.0.1:6443")
				cluster := start(t, cfg)
				services := client.For(cluster.Client(), kind.Service)
				want, err := services.Get(t.Context(), "default", "kubernetes")
				require.NoError(t, err)
				_, err = services.Mutate(t.Context(), "default", "kubernetes", func(s *corev1.Service) error { change(&s.Spec); return nil })
				require.NoError(t, err)
				time.Sleep(30 * time.Second)
				got, err := services.Get(t.Context(), "default", "kubernetes")
				require.NoError(t, err)
				require.Equal(t, want.Spec, got.Spec)
				all, err := client.For(cluster.Client(), kind.EndpointSlice).List(t.Context())
				require.NoError(t, err)
				var addresses []string
				for _, s := range all.Items {
					for _, e := range s.Endpoints {
						addresses = append(addresses, e.Addresses...)
					}
				}
				require.Equal(t, []string{"10.0.0.1"}, addresses)
			})
		})
	}
}

func TestImmutableAuthenticationConfigMapIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, _ := inMemory(keelson.Config{}, "10.0.0.1:6443")
		cluster := start(t, cfg)
		configMaps := client.For(cluster.Client(), kind.ConfigMap)
		_, err := configMaps.Mutate(t.Context(), "kube-system", "extension-apiserver-authentication", func(m *corev1.ConfigMap) error {
			m.Immutable, m.Data["client-ca-file"] = new(true), "wrong"
			return nil
		})
		require.NoError(t, err)
		time.Sleep(2 * time.Minute)
		m, err := configMaps.Get(t.Context(), "kube-system", "extension-apiserver-authentication")
		require.NoError(t, err)
		require.Contains(t, m.Data["client-ca-file"], "BEGIN CERTIFICATE")
		require.NoError(t, cluster.Health())
	})
}

func TestAPIServiceFollowsTheServiceCIDR(t *testing.T) {
	cfg := keelson.Config{DataDir: t.TempDir(), Without: keelson.Controllers | keelson.Scheduler}
	for _, want := range []string{"10.20.0.1", "10.30.0.1"} {
		cfg.ServiceRange = netip.MustParsePrefix(want + "/24")
		synctest.Test(t, func(t *testing.T) {
			cfg, _ := inMemory(cfg, "10.0.0.1:6443")
			svc, err := client.For(start(t, cfg).Client(), kind.Service).Get(t.Context(), "default", "kubernetes")
			require.NoError(t, err)
			require.Equal(t, want, svc.Spec.ClusterIP)
		})
	}
}

func TestWrongConfigFailsAtOnce(t *testing.T) {
	reject := func(context.Context, *admission.Request) error { return errors.New("no team label") }
	for want, cfg := range map[string]keelson.Config{
		"no team label": {Admission: []admission.Plugin{{Name: "labels", Validate: reject}}},
		"node n":        {Nodes: []keelson.NodeConfig{{Name: "n", Runtime: talkative(), Kubelet: kubelet.Config{RestartDelay: -time.Second}}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster, err := keelson.New(cfg)
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			require.ErrorContains(t, cluster.Run(ctx), want)
		})
	}
}

func TestBrokenNodeIsRetried(t *testing.T) {
	for _, blocked := range []string{"nodes/broken", "nodes/broken/kubelet"} { // fails to open; fails to run
		dir := t.TempDir()
		obstacle := filepath.Join(dir, blocked)
		require.NoError(t, os.MkdirAll(filepath.Dir(obstacle), 0o700))
		require.NoError(t, os.WriteFile(obstacle, nil, 0o600))
		synctest.Test(t, func(t *testing.T) {
			cluster := start(t, keelson.Config{DataDir: dir, Nodes: []keelson.NodeConfig{
				{Name: "broken", Runtime: talkative()}, {Name: "whole", Runtime: talkative()},
			}})
			ready := func(name string) bool {
				node, err := client.For(cluster.Client(), kind.Node).Get(t.Context(), "", name)
				return err == nil && controller.NodeReady(node)
			}
			time.Sleep(time.Minute)
			require.True(t, ready("whole"))
			require.False(t, ready("broken"))
			require.ErrorContains(t, cluster.Health(), "node broken")
			require.NoError(t, os.Remove(obstacle))
			time.Sleep(time.Minute)
			require.NoError(t, cluster.Health())
			require.True(t, ready("broken"))
		})
	}
}

func TestDNSServerIsRetried(t *testing.T) {
	testenv.Long(t)
	taken, err := net.ListenPacket("udp", testport.Reserve(t).String())
	require.NoError(t, err)
	cluster := start(t, keelson.Config{DNS: taken.LocalAddr().String(), DNSUpstreams: []string{}})
	_, err = cluster.DNSAddr(t.Context())
	require.ErrorContains(t, err, taken.LocalAddr().String())
	require.ErrorContains(t, cluster.Health(), "DNS server")
	_, err = client.For(cluster.Client(), kind.ConfigMap).Create(t.Context(), configMap("served"))
	require.NoError(t, err)

	require.NoError(t, taken.Close())
	require.Eventually(t, func() bool { return cluster.Health() == nil }, 2*time.Minute, 50*time.Millisecond)
	at, err := cluster.DNSAddr(t.Context())
	require.NoError(t, err)
	require.Equal(t, taken.LocalAddr().String(), at.String())
}

// TestKubeletConfigNamesTheDNSServer uses an address that is not this machine's, since no test may take port 53.
func TestKubeletConfigNamesTheDNSServer(t *testing.T) {
	cluster := start(t, keelson.Config{
		Listen: "127.0.0.1:0", DNS: "192.0.2.1:53", DNSUpstreams: []string{},
		NodeIPAM: nodeipam.Config{Ranges: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}},
	})
	m, err := client.For(cluster.Client(), kind.ConfigMap).Get(t.Context(), "kube-system", "kubelet-config")
	require.NoError(t, err)
	require.Contains(t, m.Data["kubelet"], `clusterDNS: ["192.0.2.1"]`)
}

// TestDeadMembersLeaveTheAPIService cuts a member off so that it cannot withdraw, reconnects it, and removes it.
func TestDeadMembersLeaveTheAPIService(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		members := []string{"a", "b", "CP_3"} // the last is not a valid object name
		var peers []store.Peer
		listeners := map[string]*memnet.Listener{}
		for _, name := range members {
			peers, listeners[name] = append(peers, store.Peer{Name: name, Addr: name}), memnet.Listen(name)
		}
		var mu sync.Mutex
		var cut bool
		var links []net.Conn // to and from the last member
		clusters, ended := map[string]*keelson.Cluster{}, map[string]chan error{}
		running, stop := context.WithCancel(ctx)
		defer stop()
		for i, name := range members {
			cfg, _ := inMemory(keelson.Config{}, fmt.Sprintf("10.0.0.%d:6443", i+1))
			cfg.Member = &keelson.MemberConfig{Name: name, Peers: peers, Listener: listeners[name], Disk: &store.MemoryDisk{}}
			cfg.Member.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
				mu.Lock()
				defer mu.Unlock()
				affected := name == "CP_3" || addr == "CP_3"
				if cut && affected {
					return nil, errors.New("no route")
				}
				conn, err := listeners[addr].Dial(ctx)
				if err == nil && affected {
					links = append(links, conn)
				}
				return conn, err
			}
			cluster, err := keelson.New(cfg)
			require.NoError(t, err)
			done := make(chan error, 1)
			clusters[name], ended[name] = cluster, done
			go func() { done <- cluster.Run(running) }()
		}
		setCut := func(to bool) {
			mu.Lock()
			defer mu.Unlock()
			cut = to
			for _, conn := range links {
				_ = conn.Close()
			}
		}
		all := []string{"https://10.0.0.1:6443", "https://10.0.0.2:6443", "https://10.0.0.3:6443"}
		expect := func(want []string) {
			t.Helper()
			time.Sleep(35 * time.Second)
			got, err := clusters["a"].Servers(ctx)
			require.NoError(t, err)
			require.Equal(t, want, got)
			info, err := client.For(clusters["a"].Client(), kind.ConfigMap).Get(ctx, "kube-public", "cluster-info")
			require.NoError(t, err)
			named, err := https.ParseKubeconfig([]byte(info.Data["kubeconfig"]))
			require.NoError(t, err)
			require.Contains(t, want, named.Server)
		}
		_, err := clusters["CP_3"].JoinToken(ctx, time.Hour)
		require.NoError(t, err)
		expect(all)
		setCut(true)
		expect(all[:2])
		setCut(false)
		expect(all)

		s, err := clusters["a"].Store(ctx)
		require.NoError(t, err)
		require.NoError(t, s.RemoveMember(ctx, "CP_3"))
		expect(all[:2])
		stop()
		require.NoError(t, errors.Join(<-ended["a"], <-ended["b"]))
		require.ErrorIs(t, <-ended["CP_3"], store.ErrNotMember)
	})
}

func TestDeadWebhookDoesNotStopLeaderElection(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		clusters, _ := startMembers(t, func(string) keelson.Config {
			return keelson.Config{DialWebhook: func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("connection refused") }}
		})
		applyManifest(t, clusters["a"], deadWebhook)
		time.Sleep(time.Minute)
		lease, err := client.For(clusters["a"].Client(), kind.Lease).Get(t.Context(), "kube-system", "keelson")
		require.NoError(t, err)
		require.WithinDuration(t, time.Now(), lease.Spec.RenewTime.Time, 15*time.Second)
		label := []byte(`{"metadata":{"labels":{"a":"b"}}}`) // an update could conflict with the next renewal
		_, err = client.For(clusters["a"].Client(), kind.Lease).Patch(t.Context(), "kube-system", "keelson", types.MergePatchType, label)
		require.ErrorContains(t, err, "dead.example.com", "other users are not exempt")
	})
}

// The quota controller, which could release quota, runs only with the leader Lease.
func TestQuotaDoesNotStopLeaderElection(t *testing.T) {
	testenv.Long(t)
	synctest.Test(t, func(t *testing.T) {
		clusters, _ := startMembers(t, func(string) keelson.Config { return keelson.Config{} })
		leases := client.For(clusters["a"].Client(), kind.Lease)
		applyManifest(t, clusters["a"], `{apiVersion: v1, kind: ResourceQuota, metadata: {name: blocker, namespace: kube-system}, spec: {hard: {count/leases.coordination.k8s.io: "0"}}}`)
		time.Sleep(time.Minute)
		require.NoError(t, leases.Delete(t.Context(), "kube-system", "keelson"))
		time.Sleep(time.Minute)
		lease, err := leases.Get(t.Context(), "kube-system", "keelson")
		require.NoError(t, err)
		require.WithinDuration(t, time.Now(), lease.Spec.RenewTime.Time, 15*time.Second)
		_, err = client.Apply(t.Context(), clusters["a"].Client(), clusters["a"].Kinds(),
			[]byte(`{apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: other, namespace: kube-system}}`))
		require.ErrorContains(t, err, "exceeded quota", "other Leases are not exempt")
	})
}

// TestWebhookPodReturnsAfterAReboot starts a pod although its node and status cannot be written: it may be the webhook's.
func TestWebhookPodReturnsAfterAReboot(t *testing.T) {
	base := keelson.Config{DataDir: t.TempDir(), DialWebhook: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("connection refused")
	}}
	synctest.Test(t, func(t *testing.T) {
		for boot := range 2 {
			rt := runtimetest.New(runtimetest.Config{})
			base.Nodes = []keelson.NodeConfig{{Name: "n", Runtime: rt}}
			cfg, _ := inMemory(base, "10.0.0.1:6443")
			cluster, stop := startStoppable(t, cfg)
			if boot == 0 {
				applyManifest(t, cluster, `{apiVersion: v1, kind: Pod, metadata: {name: webhook}, spec: {containers: [{name: c, image: any}]}}`)
				time.Sleep(time.Minute)
				applyManifest(t, cluster, strings.Replace(deadWebhook, `["*/*"]`, `["*", "*/status"]`, 1))
			}
			time.Sleep(time.Minute)
			containers, err := rt.ListContainers(t.Context(), nil)
			stop()
			require.NoError(t, err)
			require.Len(t, containers, 1, "boot %d", boot)
			require.Equal(t, "CONTAINER_RUNNING", containers[0].State.String())
		}
	})
}

func TestHealthReportsTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, disk := memnet.Listen("a"), &store.MemoryDisk{}
		cluster := start(t, keelson.Config{Member: &keelson.MemberConfig{Name: "a", Peers: []store.Peer{{Name: "a", Addr: "a"}}, Listener: l, Disk: disk}})
		time.Sleep(time.Minute)
		require.NoError(t, cluster.Health())
		disk.SetFull(true)
		time.Sleep(time.Minute)
		require.ErrorContains(t, cluster.Health(), "disk")

		clusters, stops := startMembers(t, func(string) keelson.Config { return keelson.Config{} })
		defer stops["a"]()
		time.Sleep(time.Minute)
		stops["b"]()
		stops["c"]()
		time.Sleep(time.Minute)
		require.ErrorContains(t, clusters["a"].Health(), "quorum")
	})
}
