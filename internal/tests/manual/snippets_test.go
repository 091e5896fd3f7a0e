package manual_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/oidc"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/table"
	"github.com/keelson-dev/keelson/runtime/cri"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
	"github.com/keelson-dev/keelson/store"
)

// This file holds the Go snippets of the manual that no Example or example program has.

type WebsiteSpec struct {
	Servers int32 `json:"servers"`
}

type WebsiteStatus struct {
	Ready int32 `json:"ready"`
}

type Website = kind.Object[WebsiteSpec, WebsiteStatus]

var websites = kind.Must(kind.Define[WebsiteSpec, WebsiteStatus]("web.example.com/v1", "Website")).With(kind.Strategy{
	Validate: func(obj, _ kind.Instance) field.ErrorList {
		if n := obj.(*Website).Spec.Servers; n > 100 {
			return field.ErrorList{field.Invalid(field.NewPath("spec", "servers"), n, "must be at most 100")}
		}
		return nil
	},
	Scale: &kind.Scale{ // for kubectl scale and HorizontalPodAutoscalers
		Get: func(obj kind.Instance) autoscalingv1.Scale {
			return autoscalingv1.Scale{Spec: autoscalingv1.ScaleSpec{Replicas: obj.(*Website).Spec.Servers}}
		},
		Set: func(obj kind.Instance, replicas int32) { obj.(*Website).Spec.Servers = replicas },
	},
	Columns: []kind.Column{ // all columns of kubectl get; table is the package apiserver/table
		table.Name(),
		{Name: "Ready", Type: "integer", Cell: func(obj kind.Instance, _ time.Time) any { return obj.(*Website).Status.Ready }},
	},
})

func TestStrategy(t *testing.T) {
	ctx, typed := t.Context(), client.For(start(t, keelson.Config{Kinds: []*kind.Kind{websites.Kind()}}).Client(), websites)
	w := websites.New()
	w.Namespace, w.Name = "default", "shop"
	w, err := typed.Create(ctx, w)
	require.NoError(t, err)
	require.Zero(t, w.Spec.Servers)
	require.ErrorContains(t, typed.Scale(ctx, "default", "shop", 101), "must be at most 100")
}

func TestAdmission(t *testing.T) {
	owned := admission.Plugin{Name: "team-label", Validate: func(_ context.Context, r *admission.Request) error {
		if r.Verb == client.Create && r.Kind.Is(websites.Kind()) && r.Object.GetLabels()["team"] == "" {
			return admission.Forbidden(r, "a Website needs the label team")
		}
		return nil
	}}
	cluster := start(t, keelson.Config{Kinds: []*kind.Kind{websites.Kind()}, Admission: []admission.Plugin{owned}})
	w := websites.New()
	w.Namespace, w.Name = "default", "shop"
	_, err := client.For(cluster.Client(), websites).Create(t.Context(), w)
	require.True(t, apierrors.IsForbidden(err), "%v", err)
	w.Labels = map[string]string{"team": "red"}
	_, err = client.For(cluster.Client(), websites).Create(t.Context(), w)
	require.NoError(t, err)
}

func writeKubeconfig(ctx context.Context, cluster *keelson.Cluster, path string) error {
	ann, err := cluster.KubeconfigFor(ctx, authn.User{Name: "ann", Groups: []string{"builders"}})
	if err != nil {
		return err
	}
	return ann.Write(path)
}

func restConfig(ctx context.Context, cluster *keelson.Cluster) (*rest.Config, error) {
	admin, err := cluster.Kubeconfig(ctx)
	return &rest.Config{
		Host:            admin.Server,
		TLSClientConfig: rest.TLSClientConfig{CAData: admin.CAData, CertData: admin.CertData, KeyData: admin.KeyData},
	}, err
}

func withOIDC(cfg *keelson.Config) error {
	sso, err := oidc.New(oidc.Config{Issuer: "https://login.example.com", Audiences: []string{"my-cluster"}, GroupsClaim: "groups"})
	cfg.Authenticators = append(cfg.Authenticators, sso)
	return err
}

// TestCredentials uses the snippets about users on one cluster. No request has a token, so the OIDC provider is never contacted.
func TestCredentials(t *testing.T) {
	auditFile, err := os.Create(filepath.Join(t.TempDir(), "audit.log"))
	require.NoError(t, err)
	defer func() { require.NoError(t, auditFile.Close()) }()
	cfg := keelson.Config{Listen: "127.0.0.1:0"}
	cfg.Audit = &audit.Config{Writer: auditFile} // without a Policy, every request is logged without its body
	require.NoError(t, withOIDC(&cfg))
	withCluster(t, cfg, func(cluster *keelson.Cluster) {
		path := filepath.Join(t.TempDir(), "ann.kubeconfig")
		require.NoError(t, writeKubeconfig(t.Context(), cluster, path))
		require.FileExists(t, path)

		config, err := restConfig(t.Context(), cluster)
		require.NoError(t, err)
		c, err := rest.HTTPClientFor(config)
		require.NoError(t, err)
		res, err := c.Get(config.Host + "/api/v1/secrets")
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, http.StatusOK, res.StatusCode)
	})
	logged, err := os.ReadFile(auditFile.Name())
	require.NoError(t, err)
	require.Contains(t, string(logged), "/api/v1/secrets")
}

func TestMetricsEndpoint(t *testing.T) {
	registry := prometheus.NewRegistry()
	cfg := keelson.Config{Metrics: registry}
	mux := http.NewServeMux() // serve it on a port of your own
	mux.Handle("/metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))

	require.NoError(t, start(t, cfg).Ready(t.Context()))
	res := httptest.NewRecorder()
	mux.ServeHTTP(res, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	require.Contains(t, res.Body.String(), "keelson_store_serving 1")
}

func inContainers(ctx context.Context, endpoint string) (*keelson.Cluster, *cri.Runtime, error) {
	containers, err := cri.Dial(ctx, endpoint, cri.Config{}) // such as unix:///run/containerd/containerd.sock
	if err != nil {
		return nil, nil, err
	}
	cluster, err := keelson.New(keelson.Config{
		Nodes: []keelson.NodeConfig{{Name: "rack-1", Runtime: containers}},
	})
	return cluster, containers, err
}

func TestInContainers(t *testing.T) {
	ctx := t.Context()
	listener, err := net.Listen("unix", filepath.Join(t.TempDir(), "cri.sock"))
	require.NoError(t, err)
	server := grpc.NewServer()
	cri.Register(server, runtimetest.New(runtimetest.Config{}))
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }()
	cluster, containers, err := inContainers(ctx, "unix://"+listener.Addr().String())
	require.NoError(t, err)
	require.NotNil(t, cluster.Kinds())
	require.NoError(t, containers.Close(ctx))
	server.Stop()
	require.NoError(t, <-ended)
}

func greet(ctx context.Context, dir string) (*store.KV, error) {
	s, err := store.Open(ctx, store.Config{Dir: dir}) // an empty Dir keeps the data in memory
	if err != nil {
		return nil, err
	}
	defer s.Close()
	put, err := s.Put(ctx, store.PutRequest{Key: []byte("/greeting"), Value: []byte("hello")})
	if err != nil {
		return nil, err
	}
	w, err := s.Watch(ctx, store.WatchRequest{Key: []byte("/greeting"), Revision: put.Revision})
	if err != nil {
		return nil, err
	}
	defer w.Close()
	batch, err := w.Next(ctx)
	if err != nil {
		return nil, err
	}
	return batch.Events[0].KV, nil
}

func TestGreet(t *testing.T) {
	kv, err := greet(t.Context(), t.TempDir())
	require.NoError(t, err)
	require.Equal(t, "hello", string(kv.Value))
}
