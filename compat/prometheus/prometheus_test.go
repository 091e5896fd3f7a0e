package prometheus_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/proxy/proxytest"
	"github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/cri"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

var (
	binary    = flag.String("prometheus", "", "the Prometheus binary")
	manifests = flag.String("manifests", "", "the directory manifests of kube-prometheus")
	socket    = flag.String("runtime", "", "the socket of .ci/containerd, for node a")
)

const objects = `
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: prometheus}
rules:
- {apiGroups: [""], resources: [nodes/metrics], verbs: [get]}
- {nonResourceURLs: [/metrics, /metrics/slis], verbs: [get]}
- {apiGroups: [""], resources: [nodes], verbs: [list, watch]} # for discovery, in place of prometheus-operator
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prometheus}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: prometheus}]
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: default}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeSelector: {kubernetes.io/hostname: a}
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        image: example.com/busybox:1
        command: [sh, -c, "dd if=/dev/zero of=/data/file bs=4096 count=10 conv=fsync; sleep 3600"]
        readinessProbe: {exec: {command: ["true"]}}
        resources: {limits: {cpu: "1", memory: 64Mi}}
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, emptyDir: {}}]
`

// brokenAPI is an APIService whose Service does not exist: requests for brokenPath fail with 503.
const (
	brokenAPI = `{"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {"name": "v1.broken.example.com"},
		"spec": {"group": "broken.example.com", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1, "service": {"namespace": "default", "name": "none"}}}`
	brokenPath  = "/apis/broken.example.com/v1/things"
	apiServices = "/apis/apiregistration.k8s.io/v1/apiservices"
)

// absent are the metrics of the rules and dashboards that this cluster does not have, with the reason.
var absent = map[string]string{
	`aggregator_.*`:                           "appears with an APIService, later in the test",
	`apiserver_request_terminations_total`:    "needs overload",
	`container_fs_(reads|writes)_.*`:          "needs I/O accounting, which recent kernels lack in cgroup v1",
	`kubelet_evictions`:                       "needs an eviction",
	`kubelet_runtime_operations_errors_total`: "needs a failing runtime",
	`kubelet_volume_stats_.*`:                 "needs a claim whose driver reports usage",
	`kubelet_node_config_error|storage_operation_errors_total|scheduler_volume_scheduling_.*`: "removed from Kubernetes",
	`container_network_(received|transmitted)_bytes_total`:                                    "exists only on Windows",
}

func TestPrometheus(t *testing.T) {
	if *binary == "" {
		t.Skip("needs -prometheus: see the script run")
	}
	cluster, err := keelson.New(keelson.Config{Listen: "127.0.0.1:0", Tokens: map[string]authn.User{"token": {Name: "prometheus"}}})
	require.NoError(t, err)
	background(t, cluster.Run)
	kubeconfig, err := cluster.Kubeconfig(t.Context())
	require.NoError(t, err)
	var first runtime.Runtime = runtimetest.New(runtimetest.Config{})
	if *socket != "" {
		first, err = cri.Dial(t.Context(), *socket, cri.Config{SharedMachine: true})
		require.NoError(t, err)
	}
	join(t, cluster, "a", first)
	stopB := join(t, cluster, "b", runtimetest.New(runtimetest.Config{}))
	_, err = client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(objects))
	require.NoError(t, err)

	// The rules for the error budget have no result until a read and a write have failed, so that happens before the first scrape.
	admin := adminOf(t, kubeconfig)
	require.Equal(t, http.StatusCreated, admin(http.MethodPost, apiServices, brokenAPI))
	require.Eventually(t, func() bool { return admin(http.MethodGet, brokenPath, "") == http.StatusServiceUnavailable }, time.Minute, 100*time.Millisecond)
	require.Equal(t, http.StatusServiceUnavailable, admin(http.MethodPost, brokenPath, "{}"))
	require.Equal(t, http.StatusOK, admin(http.MethodDelete, apiServices+"/v1.broken.example.com", ""))
	require.Eventually(t, func() bool { return admin(http.MethodGet, brokenPath, "") == http.StatusNotFound }, time.Minute, 100*time.Millisecond)
	background(t, func(ctx context.Context) error {
		for {
			for _, path := range []string{"/api/v1/nodes/a", "/api/v1/namespaces/default/pods", "/api/v1/pods", brokenPath} {
				admin(http.MethodGet, path, "")
			}
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(time.Second):
			}
		}
	})

	p := startPrometheus(t, kubeconfig)
	p.await(`count(up == 1) == 14`) // 4 jobs of the control plane, and 5 for each node
	for _, query := range []string{
		`scheduler_schedule_attempts_total{job="kube-scheduler",result="scheduled"} == 1`,
		`workqueue_adds_total{job="kube-controller-manager",name="deployment"} > 0`,
		`rate(apiserver_request_total{job="apiserver",resource="leases",code="200"}[1m]) > 0`,
		`kubernetes_healthcheck{job="apiserver-slis",name="etcd"} == 1`,
		`kubelet_running_pods{job="kubelet",node="a"} == 1`,
		`prober_probe_total{node="a",container="main",result="successful"}`,
		`kubeproxy_network_programming_duration_seconds_count{job="kube-proxy"} > 0`,
	} {
		p.await(query)
	}
	if *manifests == "" {
		t.Log("no rules are evaluated without -manifests")
		stopB()
		p.await(`up{job="kubelet",metrics_path="/metrics",node="b"} == 0`)
		return
	}

	rules := read(t, filepath.Join(*manifests, "kubernetesControlPlane-prometheusRule.yaml"))
	p.load(rules)
	p.await(`count_over_time(node_quantile:kubelet_pleg_relist_duration_seconds:histogram_quantile[5m]) >= 15`)
	for _, recorded := range []string{
		`apiserver_request:burnrate5m{verb="read"} >= 0`, `apiserver_request:burnrate5m{verb="write"} >= 0`,
		`cluster_quantile:apiserver_request_sli_duration_seconds:histogram_quantile`,
		`cluster_quantile:scheduler_scheduling_attempt_duration_seconds:histogram_quantile`,
	} {
		p.await(recorded)
	}
	p.checkRules()
	p.checkNames(rules + read(t, filepath.Join(*manifests, "grafana-dashboardDefinitions.yaml")))
	const everFired = `count by (alertname, node) (count_over_time(ALERTS[1h]))`
	require.Empty(t, p.query(everFired), "alerts on a healthy cluster")

	stopB()
	p.await(`count_over_time(ALERTS{alertstate="firing"}[1h]) >= 3`)
	require.Equal(t, []map[string]string{{"alertname": "KubeletInstanceUnreachable", "node": "b"}}, p.query(everFired))

	require.Equal(t, http.StatusCreated, admin(http.MethodPost, apiServices, brokenAPI))
	p.await(`ALERTS{alertname="KubeAggregatedAPIDown",alertstate="firing"}`)
	p.await(`ALERTS{alertname="KubeAPIErrorBudgetBurn",alertstate="firing"}`)
}

// adminOf returns a function that sends a request with a kubeconfig's certificate, and returns the status code.
func adminOf(t *testing.T, cfg https.Kubeconfig) func(method, path, body string) int {
	cert, err := tls.X509KeyPair(cfg.CertData, cfg.KeyData)
	require.NoError(t, err)
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM(cfg.CAData))
	hc := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{cert}}, ForceAttemptHTTP2: true}}
	t.Cleanup(hc.CloseIdleConnections)
	return func(method, path, body string) int {
		r, err := http.NewRequestWithContext(context.Background(), method, cfg.Server+path, strings.NewReader(body))
		if !assert.NoError(t, err) {
			return 0
		}
		r.Header.Set("Content-Type", "application/json")
		resp, err := hc.Do(r)
		if !assert.NoError(t, err) {
			return 0
		}
		assert.NoError(t, resp.Body.Close())
		return resp.StatusCode
	}
}

// background runs a loop until the test ends or the returned function is called.
func background(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-ended)
	})
	t.Cleanup(stop)
	return stop
}

func join(t *testing.T, cluster *keelson.Cluster, name string, rt runtime.Runtime) (stop func()) {
	hash, err := cluster.CAHash(t.Context())
	require.NoError(t, err)
	token, err := cluster.JoinToken(t.Context(), time.Hour)
	require.NoError(t, err)
	node, err := keelson.Join(t.Context(), keelson.JoinConfig{
		Servers: []string{cluster.URL()}, CAHash: hash, Token: token, DataDir: t.TempDir(), Dataplane: &proxytest.Updating{},
		Node: keelson.NodeConfig{Name: name, Runtime: rt, Kubelet: kubelet.Config{CgroupDriver: "cgroupfs"}},
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		assert.NoError(t, node.StopPods(context.Background()))
		assert.NoError(t, node.Close())
	})
	return background(t, node.Run)
}

func read(t *testing.T, name string) string {
	data, err := os.ReadFile(name)
	require.NoError(t, err)
	return string(data)
}

type server struct {
	t        *testing.T
	dir, url string
	cmd      *exec.Cmd
}

func startPrometheus(t *testing.T, cluster https.Kubeconfig) *server {
	address := proxytest.FreePort(t, netip.MustParseAddr("127.0.0.1")).String()
	p := &server{t: t, dir: t.TempDir(), url: "http://" + address}
	p.write("prometheus.yml", strings.NewReplacer("$TOKEN", "token", "$SERVER", strings.TrimPrefix(cluster.Server, "https://")).Replace(read(t, "prometheus.yml")))
	p.write("ca.crt", string(cluster.CAData))
	p.write("rules.yml", "groups: []")
	p.cmd = exec.CommandContext(t.Context(), *binary, "--web.listen-address", address, "--log.level", "warn")
	p.cmd.Dir, p.cmd.Stderr = p.dir, os.Stderr
	require.NoError(t, p.cmd.Start())
	t.Cleanup(func() { _ = p.cmd.Wait() }) // it is killed
	return p
}

func (p *server) write(name, text string) {
	require.NoError(p.t, os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o600))
}

// load makes Prometheus evaluate a PrometheusRule. Its alerts fire as soon as their condition holds.
func (p *server) load(manifest string) {
	var rule struct {
		Spec struct {
			Groups []struct {
				Name  string           `json:"name"`
				Rules []map[string]any `json:"rules"`
			} `json:"groups"`
		}
	}
	require.NoError(p.t, yaml.Unmarshal([]byte(manifest), &rule))
	for _, g := range rule.Spec.Groups {
		for _, r := range g.Rules {
			delete(r, "for")
		}
	}
	data, err := yaml.Marshal(rule.Spec)
	require.NoError(p.t, err)
	p.write("rules.yml", string(data))
	require.NoError(p.t, p.cmd.Process.Signal(syscall.SIGHUP))
}

// get decodes the data of a response of Prometheus' API.
func (p *server) get(t require.TestingT, path string, data any) {
	r, err := http.NewRequestWithContext(p.t.Context(), http.MethodGet, p.url+"/api/v1/"+path, nil)
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(r)
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusOK, resp.StatusCode, path)
	require.NoError(t, json.NewDecoder(resp.Body).Decode(&struct{ Data any }{data}))
}

// series returns the labels of a query's results.
func (p *server) series(t require.TestingT, query string) (out []map[string]string) {
	var data struct {
		Result []struct{ Metric map[string]string }
	}
	p.get(t, "query?query="+url.QueryEscape(query), &data)
	for _, r := range data.Result {
		out = append(out, r.Metric)
	}
	return out
}

func (p *server) query(query string) []map[string]string { return p.series(p.t, query) }

func (p *server) await(query string) {
	p.t.Helper()
	require.EventuallyWithT(p.t, func(t *assert.CollectT) {
		require.NotEmpty(t, p.series(t, query), "%s; targets that are down: %v", query, p.series(t, "up == 0"))
	}, 2*time.Minute, time.Second)
}

// checkRules requires that every rule was evaluated without an error.
func (p *server) checkRules() {
	var data struct {
		Groups []struct {
			Rules []struct{ Name, Health, LastError string }
		}
	}
	p.get(p.t, "rules", &data)
	n := 0
	for _, g := range data.Groups {
		for _, r := range g.Rules {
			n++
			assert.Equal(p.t, "ok", r.Health, "%s: %s", r.Name, r.LastError)
		}
	}
	p.t.Logf("%d rules are evaluated", n)
}

// checkNames requires the metrics of Kubernetes' components that the queries in text select.
func (p *server) checkNames(text string) {
	var have, want []string
	p.get(p.t, "label/__name__/values", &have)
	selector := regexp.MustCompile(`[^:\w]((?:apiserver|aggregator|scheduler|kubelet|kubeproxy|kubernetes|container|rest_client|workqueue|storage|volume|process|go)_\w+)[{\[ ]`)
	for _, match := range selector.FindAllStringSubmatch(text, -1) {
		want = append(want, match[1])
	}
	found := 0
	want = slices.Compact(slices.Sorted(slices.Values(want)))
	for _, name := range want {
		reason := ""
		for pattern, why := range absent {
			if regexp.MustCompile("^(" + pattern + ")$").MatchString(name) {
				reason = why
			}
		}
		if *socket == "" && (strings.HasPrefix(name, "container_") || strings.HasPrefix(name, "kubelet_cgroup_")) {
			reason = "needs -runtime"
		}
		switch {
		case slices.Contains(have, name):
			found++
		case reason != "":
			p.t.Logf("absent: %s: %s", name, reason)
		default:
			p.t.Errorf("no series of %s", name)
		}
	}
	p.t.Logf("%d of %d metrics have series", found, len(want))
}
