package e2e_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/aggregation"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// TestOtherServersBelieveNobodyElse has another API server find out, where those of Kubernetes do, who may tell it of users.
func TestOtherServersBelieveNobodyElse(t *testing.T) {
	cluster := start(t, keelson.Config{Listen: "127.0.0.1:0", EmbeddedNetwork: true}) // which has endpoints on loopback
	cfg, err := cluster.Kubeconfig(t.Context())
	require.NoError(t, err)
	trust, err := client.For(cluster.Client(), kind.ConfigMap).Get(t.Context(), "kube-system", "extension-apiserver-authentication")
	require.NoError(t, err)
	var names []string
	require.NoError(t, json.Unmarshal([]byte(trust.Data["requestheader-allowed-names"]), &names))
	fronts := x509.NewCertPool()
	require.True(t, fronts.AppendCertsFromPEM([]byte(trust.Data["requestheader-client-ca-file"])))
	who := authn.FrontProxy(authn.Certificates(fronts), names...)

	ca, err := pki.NewCA("far", time.Hour)
	require.NoError(t, err)
	pair, err := ca.Issue(pki.Request{Hosts: []string{"far.default.svc"}})
	require.NoError(t, err)
	cert, err := pair.TLS()
	require.NoError(t, err)
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{cert}, ClientAuth: tls.RequestClientCert})
	require.NoError(t, err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, ok, err := who.Authenticate(r)
		if !ok || err != nil {
			http.Error(w, "nobody", http.StatusUnauthorized)
			return
		}
		_, _ = fmt.Fprintf(w, `{"kind": "APIResourceList", "groupVersion": "far.example.com/v1", "resources": [], "you": %q}`, user.Name)
	})}
	done := make(chan error, 1)
	go func() { done <- server.Serve(l) }()
	defer func() {
		require.NoError(t, server.Close())
		<-done
	}()

	cl := cluster.Client()
	port := int32(l.Addr().(*net.TCPAddr).Port)
	_, err = client.For(cl, kind.Service).Create(t.Context(), &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "far"}, Spec: corev1.ServiceSpec{ClusterIP: corev1.ClusterIPNone, Ports: []corev1.ServicePort{{Port: 443}}},
	})
	require.NoError(t, err)
	_, err = client.For(cl, kind.EndpointSlice).Create(t.Context(), &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Namespace: "default", Name: "far", Labels: map[string]string{discoveryv1.LabelServiceName: "far"}},
		AddressType: discoveryv1.AddressTypeIPv4, Endpoints: []discoveryv1.Endpoint{{Addresses: []string{"127.0.0.1"}}}, Ports: []discoveryv1.EndpointPort{{Name: new(""), Port: &port}},
	})
	require.NoError(t, err)
	_, err = client.For(cl, aggregation.Type()).Create(t.Context(), &aggregation.APIService{ObjectMeta: metav1.ObjectMeta{Name: "v1.far.example.com"}, Spec: aggregation.Spec{
		Group: "far.example.com", Version: "v1", GroupPriorityMinimum: 1000, VersionPriority: 10, CABundle: ca.CertPEM(), Service: &aggregation.ServiceReference{Namespace: "default", Name: "far"},
	}})
	require.NoError(t, err)
	services := controller.NewInformer(cl, aggregation.Type(), controller.InformerConfig{})
	go func() { _ = services.Run(t.Context()) }()
	_, err = services.WaitFor(t.Context(), "", "v1.far.example.com", func(s *aggregation.APIService, ok bool) bool {
		return ok && len(s.Status.Conditions) > 0 && s.Status.Conditions[0].Status == metav1.ConditionTrue
	})
	require.NoError(t, err)

	admin, err := tls.X509KeyPair(cfg.CertData, cfg.KeyData)
	require.NoError(t, err)
	ask := func(url string, authority []byte, name string) string {
		transport := trusting(t, authority, admin).Transport.(*http.Transport)
		transport.TLSClientConfig.ServerName = name
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
		require.NoError(t, err)
		req.Header.Set("X-Remote-User", "mallory")
		resp, err := transport.RoundTrip(req)
		require.NoError(t, err)
		defer func() { require.NoError(t, resp.Body.Close()) }()
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return strings.TrimSpace(string(body))
	}
	require.Contains(t, ask(cfg.Server+"/apis/far.example.com/v1/fruits", cfg.CAData, ""), `"you": "keelson-admin"`)
	require.Equal(t, "nobody", ask("https://"+l.Addr().String()+"/apis/far.example.com/v1/fruits", ca.CertPEM(), "far.default.svc"), "an administrator is no front")
}
