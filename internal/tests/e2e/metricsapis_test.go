package e2e_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/aggregation"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/podautoscaler"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

const metricsService = "v1beta1.metrics.k8s.io"

// adapter is an extension API server on loopback, behind the Service default/adapter.
type adapter struct {
	port int
	down atomic.Bool
}

// startAdapter serves responses by their request URI, and an empty discovery document for every version.
func startAdapter(t *testing.T, responses map[string]string) *adapter {
	a := &adapter{}
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, ok := responses[r.RequestURI]
		switch {
		case strings.Count(r.URL.Path, "/") == 3:
			_, _ = io.WriteString(w, `{"kind": "APIResourceList", "apiVersion": "v1", "resources": []}`)
		case a.down.Load():
			http.Error(w, "Prometheus is down", http.StatusInternalServerError)
		case !ok || r.Header.Get("X-Remote-User") == "":
			http.NotFound(w, r)
		default:
			_, _ = io.WriteString(w, body)
		}
	}))
	t.Cleanup(server.Close)
	a.port = server.Listener.Addr().(*net.TCPAddr).Port
	return a
}

const adapterService = `{apiVersion: v1, kind: Service, metadata: {name: adapter}, spec: {type: ExternalName, externalName: 127.0.0.1}}`

func (a *adapter) apiService(name string) []byte {
	version, group, _ := strings.Cut(name, ".")
	return fmt.Appendf(nil, `{"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {"name": %q}, "spec": {"group": %q, "version": %q,
"groupPriorityMinimum": 100, "versionPriority": 100, "insecureSkipTLSVerify": true, "service": {"namespace": "default", "name": "adapter", "port": %d}}}`, name, group, version, a.port)
}

func applyText(t *testing.T, cluster *keelson.Cluster, manifest string) {
	t.Helper()
	_, err := client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(manifest))
	require.NoError(t, err)
}

// waitResponse waits until the response to a GET request contains want.
func waitResponse(t *testing.T, cluster *keelson.Cluster, path, want string) {
	t.Helper()
	config, err := cluster.Kubeconfig(t.Context())
	require.NoError(t, err)
	cert, err := tls.X509KeyPair(config.CertData, config.KeyData)
	require.NoError(t, err)
	c := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true}}} //nolint:gosec // the test's own server
	defer c.CloseIdleConnections()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, config.Server+path, nil)
	require.NoError(t, err)
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		resp, err := c.Do(req)
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.Contains(t, string(body), want)
	}, time.Minute, 10*time.Millisecond)
}

func TestMetricsServerReplacesTheBuiltInSource(t *testing.T) {
	testenv.Long(t)
	const nodes, builtIn, installed = "/apis/metrics.k8s.io/v1beta1/nodes", "NodeMetricsList", "from metrics-server"
	a := startAdapter(t, map[string]string{nodes: installed})
	cfg := keelson.Config{Listen: "127.0.0.1:0", DataDir: t.TempDir(), Without: keelson.Scheduler}
	cluster, stop := startStoppable(t, cfg)
	defer func() { stop() }()
	applyText(t, cluster, adapterService)
	manifest := a.apiService(metricsService)
	services := func() client.Typed[*aggregation.APIService] { return client.For(cluster.Client(), aggregation.Type()) }
	create := func(ctx context.Context) error {
		obj, err := aggregation.Type().Kind().DecodeJSON(manifest, true)
		require.NoError(t, err)
		_, err = services().Create(ctx, obj.(*aggregation.APIService))
		return err
	}
	newCRD := func(name string) {
		applyText(t, cluster, fmt.Sprintf(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: things.%[1]s.example.com}, spec: {group: %[1]s.example.com,
scope: Cluster, names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}`, name))
		waitResponse(t, cluster, "/apis/apiregistration.k8s.io/v1/apiservices/v1."+name+".example.com", "automanaged")
	}
	for way, install := range map[string]func(context.Context) error{
		"create": create,
		"helm": func(ctx context.Context) error {
			_, err := services().Get(ctx, "", metricsService)
			require.True(t, apierrors.IsNotFound(err), "Helm does not adopt an existing object: %v", err)
			return create(ctx)
		},
		"server-side": func(ctx context.Context) error {
			_, err := services().Patch(ctx, "", metricsService, types.ApplyYAMLPatchType, manifest, client.ManagedBy("kubectl"))
			return err
		},
		"labeled": func(ctx context.Context) error { // the result of kubectl apply over the APIService of earlier releases
			_, err := client.Apply(ctx, cluster.Client(), cluster.Kinds(),
				[]byte(strings.Replace(string(manifest), `"metadata": {`, `"metadata": {"labels": {"kube-aggregator.kubernetes.io/automanaged": "true"}, `, 1)))
			return err
		},
	} {
		waitResponse(t, cluster, nodes, builtIn)
		require.NoError(t, install(t.Context()), way)
		waitResponse(t, cluster, nodes, installed)
		newCRD(way)
		stop()
		cluster, stop = startStoppable(t, cfg)
		newCRD(way + "-later")
		waitResponse(t, cluster, nodes, installed)
		require.NoError(t, services().Delete(t.Context(), "", metricsService))
	}
	waitResponse(t, cluster, nodes, builtIn)

	// An APIService that loses its Service is available again.
	require.NoError(t, create(t.Context()))
	waitResponse(t, cluster, "/apis/apiregistration.k8s.io/v1/apiservices/"+metricsService, `"Passed"`)
	_, err := services().Patch(t.Context(), "", metricsService, types.MergePatchType, []byte(`{"spec": {"service": null, "insecureSkipTLSVerify": null}}`))
	require.NoError(t, err)
	waitResponse(t, cluster, "/apis/apiregistration.k8s.io/v1/apiservices/"+metricsService, `"Local"`)
	waitResponse(t, cluster, nodes, builtIn)
}

// TestCRDReplacesTheBuiltInSource fakes metrics as envtest suites do.
func TestCRDReplacesTheBuiltInSource(t *testing.T) {
	const version = "/apis/metrics.k8s.io/v1beta1"
	nodes := controllertest.NewNodes(controllertest.NodeAgent{NoLeases: true})
	cluster := start(t, keelson.Config{
		Listen: "127.0.0.1:0", Controllers: []func(*controller.Manager) error{nodes.Add}, DialNode: nodes.Dial, PodAutoscaler: podautoscaler.Config{Interval: 100 * time.Millisecond},
	})
	waitResponse(t, cluster, version, "NodeMetrics")
	applyText(t, cluster, `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: pods.metrics.k8s.io, annotations: {api-approved.kubernetes.io: unapproved}}
spec:
  group: metrics.k8s.io
  scope: Namespaced
  names: {plural: pods, singular: podmetrics, kind: PodMetrics, shortNames: [faked]}
  versions: [{name: v1beta1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
---
{apiVersion: metrics.k8s.io/v1beta1, kind: PodMetrics, metadata: {name: web-0, labels: {app: web}}, window: 15s, containers: [{name: c, usage: {memory: "30"}}]}
---
{apiVersion: v1, kind: Node, metadata: {name: n1}}
---
{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: web}, spec: {selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: {nodeName: n1, containers: [{name: c, image: i}]}}}}
---
{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: web}, spec: {maxReplicas: 9, scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: web},
  metrics: [{type: Resource, resource: {name: memory, target: {type: AverageValue, averageValue: 10}}}]}}
`)
	waitResponse(t, cluster, version, "faked")
	waitResponse(t, cluster, version+"/namespaces/default/pods/web-0", `"memory":"30"`)
	waitResponse(t, cluster, "/openapi/v3"+version, "createMetricsV1beta1NamespacedPodMetrics")
	waitResponse(t, cluster, "/apis/apps/v1/namespaces/default/statefulsets/web/scale", `"spec":{"replicas":3}`)

	require.NoError(t, client.For(cluster.Client(), crd.Type()).Delete(t.Context(), "", "pods.metrics.k8s.io"))
	waitResponse(t, cluster, version+"/nodes", "NodeMetricsList")
	waitResponse(t, cluster, "/apis/apiregistration.k8s.io/v1/apiservices/"+metricsService, "NotFound")
}

func TestAutoscalersReadAggregatedMetrics(t *testing.T) {
	const custom = "/apis/custom.metrics.k8s.io/v1beta1/namespaces/default/"
	a := startAdapter(t, map[string]string{
		"/apis/external.metrics.k8s.io/v1beta1/namespaces/default/s0-queue?labelSelector=queue%3Djobs": `{"items": [{"value": "10"}, {"value": "20000m"}]}`,
		custom + "pods/%2A/requests?labelSelector=app%3Dpods&metricLabelSelector=verb%3DGET":           `{"items": [{"describedObject": {"name": "pods-0"}, "value": "30"}]}`,
		custom + "ingresses.networking.k8s.io/main/hits":                                               `{"items": [{"value": "30"}]}`,
		custom + "metrics/load": `{"items": [{"value": "30"}]}`,
		"/apis/metrics.k8s.io/v1beta1/namespaces/default/pods?labelSelector=app%3Dresource": `{"items": [{"metadata": {"name": "resource-0"}, "window": "15s", "containers": [{"name": "c", "usage": {"memory": "30"}}]}]}`,
	})
	nodes := controllertest.NewNodes(controllertest.NodeAgent{NoLeases: true})
	cluster := start(t, keelson.Config{
		Listen: "127.0.0.1:0", Controllers: []func(*controller.Manager) error{nodes.Add}, DialNode: nodes.Dial, PodAutoscaler: podautoscaler.Config{Interval: 100 * time.Millisecond},
	})
	applyText(t, cluster, adapterService+"\n---\n{apiVersion: v1, kind: Node, metadata: {name: n1}}")
	const target = "target: {type: AverageValue, averageValue: 10}"
	metrics := map[string]string{
		"external":  `{type: External, external: {metric: {name: S0-Queue, selector: {matchLabels: {queue: jobs}}}, ` + target + `}}`,
		"pods":      `{type: Pods, pods: {metric: {name: requests, selector: {matchLabels: {verb: GET}}}, ` + target + `}}`,
		"object":    `{type: Object, object: {describedObject: {apiVersion: networking.k8s.io/v1, kind: Ingress, name: main}, metric: {name: hits}, ` + target + `}}`,
		"namespace": `{type: Object, object: {describedObject: {apiVersion: v1, kind: Namespace, name: kube-system}, metric: {name: load}, ` + target + `}}`,
		"resource":  `{type: Resource, resource: {name: memory, ` + target + `}}`,
	}
	for name, metric := range metrics {
		applyText(t, cluster, fmt.Sprintf(`
{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: %[1]s}, spec: {selector: {matchLabels: {app: %[1]s}}, template: {metadata: {labels: {app: %[1]s}}, spec: {nodeName: n1, containers: [{name: c, image: i}]}}}}
---
{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: %[1]s}, spec: {maxReplicas: 9, scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: %[1]s}, metrics: [%[2]s]}}
`, name, metric))
	}
	waitAll := func(replicas int32, active corev1.ConditionStatus, message string) {
		t.Helper()
		for name := range metrics {
			require.EventuallyWithT(t, func(c *assert.CollectT) {
				hpa, err := client.For(cluster.Client(), kind.HorizontalPodAutoscaler).Get(t.Context(), "default", name)
				require.NoError(c, err)
				var got autoscalingv2.HorizontalPodAutoscalerCondition
				for _, condition := range hpa.Status.Conditions {
					if condition.Type == autoscalingv2.ScalingActive {
						got = condition
					}
				}
				require.Equal(c, active, got.Status, "%s: %s", name, got.Message)
				require.Contains(c, got.Message, message, name)
				require.Equal(c, replicas, hpa.Status.CurrentReplicas, name)
			}, time.Minute, 10*time.Millisecond)
		}
	}
	waitAll(1, corev1.ConditionFalse, "metrics.k8s.io")
	for _, name := range []string{metricsService, "v1beta1.custom.metrics.k8s.io", "v1beta1.external.metrics.k8s.io"} {
		applyText(t, cluster, string(a.apiService(name)))
	}
	waitAll(3, corev1.ConditionTrue, "")
	a.down.Store(true)
	waitAll(3, corev1.ConditionFalse, "Prometheus is down")
}

// TestKubeletsReportTheServerVersion also checks that the suffix is semver build metadata: Helm rejects pre-releases.
func TestKubeletsReportTheServerVersion(t *testing.T) {
	cluster := start(t, keelson.Config{Listen: "127.0.0.1:0", Nodes: []keelson.NodeConfig{{Name: "n1", Runtime: talkative()}}})
	version := wire.DefaultVersion + "+keelson"
	waitResponse(t, cluster, "/version", version)
	waitResponse(t, cluster, "/api/v1/nodes/n1", version)
}
