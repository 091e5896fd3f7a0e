package e2e_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
)

type (
	boxSpec struct {
		Host string `json:"host,omitempty"`
	}
	noFields struct{}
)

var (
	hostKind = kind.Must(kind.Define[noFields, noFields]("example.com/v1", "Host")).ClusterScoped()
	boxKind  = kind.Must(kind.Define[boxSpec, noFields]("example.com/v1", "Box"))
)

// site is a control plane that can be restarted, with a node and an agent. Its addresses exist only in memory.
type site struct {
	lockedOut bool // the running agent must return ErrRevoked

	*keelson.Cluster
	t                 *testing.T
	cfg               keelson.Config
	metrics           *prometheus.Registry
	api, agentServer  atomic.Pointer[memnet.Listener]
	stop              func()
	hash              string // of the first CA
	nodeDir, agentDir string
}

// inSite runs a test in a bubble whose clock is plausible, as generated CAs otherwise last until it is.
func inSite(t *testing.T, lifetime time.Duration, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(27 * 365 * 24 * time.Hour)
		s := &site{t: t, metrics: prometheus.NewRegistry(), nodeDir: t.TempDir(), agentDir: t.TempDir()}
		s.cfg = keelson.Config{
			DataDir: t.TempDir(), CertificateLifetime: lifetime, Metrics: s.metrics, Kinds: []*kind.Kind{hostKind.Kind(), boxKind.Kind()},
			Agents: []controlplane.Agents{{
				Kind: hostKind.Kind(), Units: boxKind.Kind(), Field: "spec.host", Subresources: []string{"log"},
				Dial: func(ctx context.Context, _, _ string) (net.Conn, error) { return s.agentServer.Load().Dial(ctx) },
			}},
		}
		s.start()
		t.Cleanup(func() { s.stop() })
		s.hash = s.status().Hash
		test(t, s)
	})
}

func (s *site) start() {
	cfg, l := inMemory(s.cfg, "192.0.2.1:6443")
	s.api.Store(l)
	s.Cluster, s.stop = startStoppable(s.t, cfg)
	require.NoError(s.t, s.Ready(s.t.Context()))
}

func (s *site) restart() { s.stop(); s.start() }

func (s *site) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	return s.api.Load().Dial(ctx)
}

func (s *site) status() keelson.CAStatus {
	status, err := s.CAStatus(s.t.Context())
	require.NoError(s.t, err)
	return status
}

func (s *site) rotate(steps ...string) {
	s.t.Helper()
	for _, step := range steps {
		require.NoError(s.t, s.RotateCA(s.t.Context(), keelson.CARotation{Step: step}))
	}
}

func (s *site) tokens() (node, agent string) {
	node, err := s.JoinToken(s.t.Context(), time.Hour)
	require.NoError(s.t, err)
	agent, err = s.AgentToken(s.t.Context(), hostKind.Kind(), time.Hour)
	require.NoError(s.t, err)
	return node, agent
}

func (s *site) nodeConfig(name, token string) keelson.JoinConfig {
	cfg := keelson.JoinConfig{
		Servers: []string{"https://192.0.2.1:6443"}, CAHash: s.hash, Token: token, DataDir: s.nodeDir, Dial: s.dial,
		Listener: memnet.Listen("192.0.2.2:10250"), Node: keelson.NodeConfig{Name: name, Runtime: talkative()},
	}
	cfg.Node.Kubelet.Address = "192.0.2.2"
	return cfg
}

func (s *site) agentConfig(token string) agent.Config {
	host := hostKind.New()
	host.Name = "a"
	s.agentServer.Store(memnet.Listen("192.0.2.3:10250"))
	return agent.Config{
		Servers: []string{"https://192.0.2.1:6443"}, CAHash: s.hash, Token: token, DataDir: s.agentDir, Dial: s.dial,
		Kind: hostKind.Kind(), Object: host, Listener: s.agentServer.Load(), Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
	}
}

// machines runs the node n and the agent a.
func (s *site) machines(nodeToken, agentToken string) (stop func()) {
	stopNode := joined(s.t, s.nodeConfig("n", nodeToken))
	s.t.Cleanup(func() { stopNode() })
	stopNode = sync.OnceFunc(stopNode)
	a, err := agent.Join(s.t.Context(), s.agentConfig(agentToken))
	require.NoError(s.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- errors.Join(a.Run(ctx), a.Close()) }()
	stop = sync.OnceFunc(func() {
		stopNode()
		cancel()
		if err := <-ended; s.lockedOut {
			require.ErrorIs(s.t, err, agent.ErrRevoked)
		} else {
			require.NoError(s.t, err)
		}
		s.lockedOut = false
	})
	s.t.Cleanup(stop)
	return stop
}

// works waits, and checks that both machines send heartbeats and that the control plane can call the agent.
func (s *site) works(after time.Duration) {
	s.t.Helper()
	time.Sleep(after)
	ctx := s.t.Context()
	require.Less(s.t, s.nodeSilence(), 15*time.Second)
	boxes, box := client.For(s.Client(), boxKind), boxKind.New()
	box.Namespace, box.GenerateName, box.Spec.Host = "default", "box-", "a"
	box, err := boxes.Create(ctx, box)
	require.NoError(s.t, err)
	log, err := boxes.Stream(ctx, "default", box.Name, "log", nil)
	require.NoError(s.t, err)
	require.NoError(s.t, log.Close())
	require.NoError(s.t, s.Health())
}

func (s *site) nodeSilence() time.Duration {
	lease, err := client.For(s.Client(), kind.Lease).Get(s.t.Context(), corev1.NamespaceNodeLease, "n")
	require.NoError(s.t, err)
	return time.Since(lease.Spec.RenewTime.Time)
}

func (s *site) admin() https.Kubeconfig {
	k, err := s.Kubeconfig(s.t.Context())
	require.NoError(s.t, err)
	return k
}

// call makes a request on a new connection, and returns the status code and the body.
func (s *site) call(k https.Kubeconfig, method, path, body string) (int, string) {
	s.t.Helper()
	pair, err := tls.X509KeyPair(k.CertData, k.KeyData)
	require.NoError(s.t, err)
	hc := trusting(s.t, k.CAData, pair)
	hc.Transport.(*http.Transport).DialContext = s.dial
	req, err := http.NewRequestWithContext(s.t.Context(), method, "https://localhost"+path, strings.NewReader(body))
	require.NoError(s.t, err)
	resp, err := hc.Do(req)
	require.NoError(s.t, err)
	text, err := io.ReadAll(resp.Body)
	require.NoError(s.t, errors.Join(err, resp.Body.Close()))
	return resp.StatusCode, string(text)
}

func (s *site) code(k https.Kubeconfig) int {
	s.t.Helper()
	code, _ := s.call(k, http.MethodGet, "/api", "")
	return code
}

// published returns the CAs in each place where they are published.
func (s *site) published() map[string]string {
	data := func(namespace, name, key string) string {
		m, err := client.For(s.Client(), kind.ConfigMap).Get(s.t.Context(), namespace, name)
		require.NoError(s.t, err)
		return m.Data[key]
	}
	info, err := https.ParseKubeconfig([]byte(data("kube-public", "cluster-info", "kubeconfig")))
	require.NoError(s.t, err)
	return map[string]string{
		"pods": data("default", "kube-root-ca.crt", "ca.crt"), "cluster-info": string(info.CAData),
		"aggregation": data("kube-system", "extension-apiserver-authentication", "client-ca-file"),
		"node":        fileText(s.t, s.nodeDir, "nodes/n/pki/ca.crt"), "agent": fileText(s.t, s.agentDir, "pki/ca.crt"),
	}
}

func (s *site) expiries() map[string]time.Time {
	families, err := s.metrics.Gather()
	require.NoError(s.t, err)
	all := map[string]time.Time{}
	for _, f := range families {
		if f.GetName() == "keelson_certificate_expiration_timestamp_seconds" {
			for _, m := range f.GetMetric() {
				all[m.GetLabel()[0].GetValue()] = time.Unix(int64(m.GetGauge().GetValue()), 0)
			}
		}
	}
	return all
}

func fileText(t *testing.T, dir, name string) string {
	data, err := os.ReadFile(filepath.Join(dir, name))
	require.NoError(t, err)
	return string(data)
}

func firstCertificate(t *testing.T, text string) *x509.Certificate {
	block, _ := pem.Decode([]byte(text))
	require.NotNil(t, block)
	cert, err := x509.ParseCertificate(block.Bytes)
	require.NoError(t, err)
	return cert
}

// corporateCA returns an intermediate CA with a path length of 0, followed by its root, and the root on its own.
func corporateCA(t *testing.T, valid time.Duration) (own keelson.CARotation, root []byte) {
	var parent *x509.Certificate
	var parentKey *ecdsa.PrivateKey
	own.Step = "trust"
	for _, name := range []string{"root", "intermediate"} {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		require.NoError(t, err)
		cert := &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-5 * time.Minute), NotAfter: time.Now().Add(valid),
			IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: parent != nil, KeyUsage: x509.KeyUsageCertSign,
		}
		if parent == nil {
			parent, parentKey = cert, key
		}
		der, err := x509.CreateCertificate(rand.Reader, cert, parent, key.Public(), parentKey)
		require.NoError(t, err)
		keyDER, err := x509.MarshalPKCS8PrivateKey(key)
		require.NoError(t, err)
		own.Certificate = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})) + own.Certificate
		own.Key = string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
		if root == nil {
			root, parent = []byte(own.Certificate), firstCertificate(t, own.Certificate)
		}
	}
	return own, root
}

func TestClusterOutlivesItsCertificates(t *testing.T) {
	testenv.Long(t)
	const lifetime = time.Minute
	inSite(t, lifetime, func(t *testing.T, s *site) {
		s.machines(s.tokens())
		generations := map[string]map[time.Time]bool{}
		for range 32 { // a CA's certificate lasts ten lifetimes
			s.works(lifetime)
			require.Equal(t, http.StatusOK, s.code(s.admin()))
			ends := s.expiries()
			for name, ca := range s.published() {
				ends["CA of "+name] = firstCertificate(t, ca).NotAfter
			}
			for _, file := range []string{"client.pem", "server.pem"} {
				ends["node "+file] = firstCertificate(t, fileText(t, s.nodeDir, "nodes/n/pki/"+file)).NotAfter
				ends["agent "+file] = firstCertificate(t, fileText(t, s.agentDir, "pki/"+file)).NotAfter
			}
			for _, file := range []string{"ca.crt", "admin.crt"} {
				ends[file] = firstCertificate(t, fileText(t, s.cfg.DataDir, "pki/"+file)).NotAfter
			}
			for name, end := range ends {
				require.True(t, end.After(time.Now()), name)
				if generations[name] == nil {
					generations[name] = map[time.Time]bool{}
				}
				generations[name][end] = true
			}
		}
		require.Len(t, generations, 17)
		for name, ends := range generations {
			require.Greater(t, len(ends), 3, name)
		}
		require.Equal(t, s.hash, s.status().Hash)
	})
}

func TestExpiryOfOwnCAIsReported(t *testing.T) {
	inSite(t, 10*time.Minute, func(t *testing.T, s *site) {
		own, _ := corporateCA(t, time.Hour)
		require.NoError(t, s.RotateCA(t.Context(), own))
		s.rotate("issue", "retire")
		require.WithinDuration(t, time.Now().Add(time.Hour), s.expiries()["ca"], time.Second)
		s.stop()
		time.Sleep(55 * time.Minute)
		s.start()
		require.NoError(t, s.Health())
		time.Sleep(3 * time.Minute)
		require.ErrorContains(t, s.Health(), `the certificate "ca" is valid only until`)
		s.rotate("trust", "issue", "retire")
		synctest.Wait()
		require.NoError(t, s.Health())
	})
}

func TestNodeNamesThatMayBeOtherServers(t *testing.T) {
	testenv.Long(t)
	inSite(t, 0, func(t *testing.T, s *site) {
		applyManifest(t, s.Cluster, `
{apiVersion: v1, kind: Service, metadata: {name: db, namespace: default}, spec: {ports: [{port: 443}]}}
---
{apiVersion: v1, kind: Node, metadata: {name: ours.example.com, labels: {node-restriction.kubernetes.io/serving-name: "true"}}}`)
		token, _ := s.tokens()
		check := func(want map[string]bool) {
			for name, named := range want {
				node, err := keelson.Join(t.Context(), s.nodeConfig(name, token))
				require.NoError(t, err)
				require.NoError(t, node.Close())
				cert := firstCertificate(t, fileText(t, s.nodeDir, "nodes/"+name+"/pki/server.pem"))
				require.Equal(t, named, cert.VerifyHostname(name) == nil, name)
			}
		}
		check(map[string]bool{"vault.vault.svc": false, "vault.vault": false, "example.com": false, "192.0.2.9": false, "db": false, "n": true, "ours.example.com": true})

		// A cluster of an earlier release has no record of the restriction.
		for _, name := range []string{"old.example.com", "old.vault.svc"} {
			_, err := client.For(s.Client(), kind.Node).Create(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}})
			require.NoError(t, err)
		}
		st, err := s.Store(t.Context())
		require.NoError(t, err)
		_, err = st.Delete(t.Context(), store.DeleteRequest{Key: []byte("/keelson/authority/names-since")})
		require.NoError(t, err)
		time.Sleep(2 * time.Second)
		s.restart()
		check(map[string]bool{"old.example.com": true, "old.vault.svc": false, "new.example.com": false})
	})
}

func (s *site) labelAddress(node, value string) {
	applyManifest(s.t, s.Cluster, fmt.Sprintf(
		"{apiVersion: v1, kind: Node, metadata: {name: %s, labels: {node-restriction.kubernetes.io/serving-address: %q}}}", node, value))
}

func TestNodeCertificateHasOnlyTheAddressOfItsLabel(t *testing.T) {
	inSite(t, 0, func(t *testing.T, s *site) {
		token, _ := s.tokens()
		addresses := func(name string) string {
			node, err := keelson.Join(t.Context(), s.nodeConfig(name, token))
			require.NoError(t, err)
			require.NoError(t, node.Close())
			return fmt.Sprint(firstCertificate(t, fileText(t, s.nodeDir, "nodes/"+name+"/pki/server.pem")).IPAddresses)
		}
		s.labelAddress("six", "fd00--5")
		require.Equal(t, "[fd00::5]", addresses("six"))
		s.labelAddress("wrong", "true")
		require.Equal(t, "[]", addresses("wrong"))

		require.Equal(t, "[]", addresses("late"))
		s.labelAddress("late", "192.0.2.9")
		require.NoError(t, os.Remove(filepath.Join(s.nodeDir, "nodes/late/pki/server.pem")))
		require.Equal(t, "[192.0.2.9]", addresses("late"))
	})
}

func TestTokenCannotTakeAControlPlanesAddress(t *testing.T) {
	inSite(t, 0, func(t *testing.T, s *site) {
		token, _ := s.tokens()
		for name, address := range map[string]string{"api": "192.0.2.1", "mapped": "0--ffff-c000-201", "service": "10.96.0.1"} {
			s.labelAddress(name, address)
			_, err := keelson.Join(t.Context(), s.nodeConfig(name, token))
			require.ErrorContains(t, err, "an address of a control plane or a Service: remove the label", name)
		}

		// A node that has joined before can share the control plane's machine.
		join := func() {
			node, err := keelson.Join(t.Context(), s.nodeConfig("local", token))
			require.NoError(t, err)
			require.NoError(t, node.Close())
		}
		join()
		s.labelAddress("local", "192.0.2.1")
		require.NoError(t, os.Remove(filepath.Join(s.nodeDir, "nodes/local/pki/server.pem")))
		join()
		require.Equal(t, "[192.0.2.1]", fmt.Sprint(firstCertificate(t, fileText(t, s.nodeDir, "nodes/local/pki/server.pem")).IPAddresses))
	})
}

func TestTokenCannotTakeAReadyNodesName(t *testing.T) {
	inSite(t, 0, func(t *testing.T, s *site) {
		token, agentToken := s.tokens()
		s.machines(token, agentToken)
		s.works(time.Minute)
		second := s.nodeConfig("n", token) // a directory that has joined skips the node's own check
		second.DataDir = t.TempDir()
		require.NoError(t, os.CopyFS(filepath.Join(second.DataDir, "nodes/n/pki"), os.DirFS(filepath.Join(s.nodeDir, "nodes/n/pki"))))
		require.NoError(t, os.Remove(filepath.Join(second.DataDir, "nodes/n/pki/client.pem")))
		_, err := keelson.Join(t.Context(), second)
		require.ErrorContains(t, err, "AutoDenied the cluster has a node n, which is ready")
	})
}
