package aggregation_test

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/aggregation"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/conn/forwarding/forwardingtest"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
	"github.com/keelson-dev/keelson/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type fruitSpec struct {
	Colour string `json:"colour"`
}

type fruit = kind.Object[fruitSpec, struct{}]

// orchard is the client behind another API server: its one fruit tells who asked.
type orchard struct{ user authn.User }

func (o orchard) Do(_ context.Context, req *client.Request) (*client.Response, error) {
	f := &fruit{ObjectMeta: metav1.ObjectMeta{Namespace: req.Namespace, Name: req.Name}, Spec: fruitSpec{strings.Join(append(o.user.Groups, o.user.Name, o.user.Extra["example.com/shift"][0]), " ")}}
	return &client.Response{Object: f}, nil
}

func (o orchard) Watch(context.Context, *client.Request) (client.Watcher, error) {
	return nil, apierrors.NewBadRequest("no watches")
}

// another is an API server for one group, which also has something that is upgraded.
func another(t *testing.T, group string, who authn.Authenticator) http.Handler {
	fruits, err := kind.Define[fruitSpec, struct{}](group+"/v1", "Fruit")
	require.NoError(t, err)
	set, err := kind.NewSet(fruits.Kind())
	require.NoError(t, err)
	h, err := wire.New(wire.Config{Kinds: set, Client: func(u authn.User) client.Client { return orchard{u} }, Authenticator: who})
	require.NoError(t, err)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" || strings.Contains(r.Header.Get("Sec-Websocket-Protocol"), "bearer") {
			http.Error(w, "the client's token has come here", http.StatusTeapot)
			return
		}
		if strings.HasSuffix(r.URL.Path, "/echo") {
			_, _ = fmt.Fprint(w, r.RequestURI, " ", r.Header)
			return
		}
		if code, err := strconv.Atoi(r.URL.Query().Get("code")); err == nil {
			w.Header().Set("Location", r.URL.Query().Get("location"))
			w.WriteHeader(code)
			_, _ = io.WriteString(w, r.Header.Get("X-Forwarded-Uri"))
			return
		}
		if !strings.HasSuffix(r.URL.Path, "/talk") {
			h.ServeHTTP(w, r)
			return
		}
		conn, err := websocket.Accept(w, r, nil)
		if err != nil {
			return
		}
		_ = conn.Write(r.Context(), websocket.MessageText, []byte("hello "+r.Header.Get("X-Remote-User")))
		_ = conn.Close(websocket.StatusNormalClosure, "")
	})
}

// issue gives a certificate.
func issue(t *testing.T, ca *pki.CA, r pki.Request) tls.Certificate {
	pair, err := ca.Issue(r)
	require.NoError(t, err)
	cert, err := pair.TLS()
	require.NoError(t, err)
	return cert
}

// listen serves in memory until the test's end, or until the returned function is called.
func listen(t *testing.T, name string, h http.Handler, cfg *tls.Config) (*memnet.Listener, func()) {
	l := memnet.Listen(name)
	server := &http.Server{Handler: h}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if cfg == nil {
			_ = server.Serve(l)
		} else {
			_ = server.Serve(tls.NewListener(l, cfg))
		}
	}()
	stop := func() {
		_ = server.Close()
		_ = l.Close()
		<-done
	}
	t.Cleanup(stop)
	return l, stop
}

func TestOtherServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
		st, err := store.Open(ctx, store.Config{})
		require.NoError(t, err)
		shift := map[string][]string{"example.com/shift": {"late"}}
		s, err := apiserver.New(st, apiserver.Config{
			Kinds: append(builtin.Kinds(), aggregation.Type().Kind()),
			Authenticator: authn.Func(func(*http.Request) (authn.User, bool, error) {
				return authn.User{Name: "ann", Groups: []string{"pickers"}, Extra: shift}, true, nil
			}),
		})
		require.NoError(t, err)

		ca, err := pki.NewCA("other", time.Hour)
		require.NoError(t, err)
		remote, stopRemote := listen(t, "remote", another(t, "far.example.com", authn.FrontProxy(authn.Certificates(ca.Pool()), "front")),
			&tls.Config{Certificates: []tls.Certificate{issue(t, ca, pki.Request{Hosts: []string{"far.farm.svc"}})}, ClientAuth: tls.RequestClientCert})
		own := issue(t, ca, pki.Request{CommonName: "front", Client: true})
		dialled := make(chan string, 100)
		c, err := aggregation.New(s.Client(authn.System("aggregator")), aggregation.Config{
			Versions: s.Versions, Publish: s.SetDelegates,
			Servers: map[schema.GroupVersion]http.Handler{{Group: "near.example.com", Version: "v1"}: another(t, "near.example.com", authn.FrontProxy(nil))},
			Certificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				return &own, nil
			},
			Dial: func(ctx context.Context, _, address string) (net.Conn, error) {
				dialled <- address
				return remote.DialContext(ctx, "mem", address)
			},
		})
		require.NoError(t, err)
		ended := make(chan error, 2)
		go func() { ended <- s.Run(ctx) }()
		go func() { ended <- c.Run(ctx) }()
		defer func() {
			cancel()
			require.NoError(t, <-ended)
			require.NoError(t, <-ended)
			require.NoError(t, st.Close())
		}()

		front, _ := listen(t, "front", s, nil)
		transport := &http.Transport{DialContext: front.DialContext, DisableKeepAlives: true}
		ask := func(path string) (int, string) {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://front"+path, nil)
			require.NoError(t, err)
			req.Header.Set("X-Remote-User", "mallory")
			req.Header.Set("X-Remote-Group", "system:masters")
			req.Header.Set("Connection", "X-Remote-User, X-Remote-Group")
			req.Header.Set("Authorization", "Bearer secret")
			req.Header.Set("X-Forwarded-Uri", "/forged")
			if path == "/apis" {
				req.Header.Set("Accept", "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList")
			}
			resp, err := transport.RoundTrip(req)
			require.NoError(t, err)
			defer func() { _ = resp.Body.Close() }()
			data, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			return resp.StatusCode, string(data)
		}
		colour := func(group string) string {
			code, body := ask("/apis/" + group + "/v1/namespaces/x/fruits/plum")
			if code != http.StatusOK {
				return body
			}
			var f fruit
			require.NoError(t, json.Unmarshal([]byte(body), &f))
			return f.Spec.Colour
		}
		services := client.For(s.Client(authn.System("test")), aggregation.Type())
		available := func(name string) string {
			a, err := services.Get(t.Context(), "", name)
			require.NoError(t, err)
			if len(a.Status.Conditions) == 0 {
				return ""
			}
			return string(a.Status.Conditions[0].Status) + " " + a.Status.Conditions[0].Reason
		}

		// In the same program.
		synctest.Wait()
		require.Equal(t, "pickers ann late", colour("near.example.com"), "the user is whom the front has found, and not whom the client names")
		require.Equal(t, "True Local", available("v1.near.example.com"))
		require.Equal(t, "True Local", available("v1.apps"))
		require.Equal(t, "True Local", available("v1.authorization.k8s.io"))

		code, body := ask("/apis/near.example.com/v1/namespaces/x/fruits/plum?explain=true")
		require.Equal(t, http.StatusBadRequest, code, "it might be carried out: %s", body)

		// Behind a Service, which is missing at first.
		wanted := &aggregation.APIService{ObjectMeta: metav1.ObjectMeta{Name: "v1.far.example.com"}, Spec: aggregation.Spec{
			Group: "far.example.com", Version: "v1", GroupPriorityMinimum: 2000, VersionPriority: 10, CABundle: ca.CertPEM(),
			Service: &aggregation.ServiceReference{Namespace: "farm", Name: "far"},
		}}
		_, err = services.Create(t.Context(), wanted)
		require.NoError(t, err)
		synctest.Wait()
		require.Equal(t, "False ServiceNotFound", available("v1.far.example.com"))
		code, body = ask("/apis/far.example.com/v1/fruits")
		require.Equal(t, http.StatusServiceUnavailable, code, body)
		_, body = ask("/apis")
		require.Contains(t, body, `"freshness":"Stale"`)

		cl := s.Client(authn.System("test"))
		svc := kind.Service.New()
		svc.Namespace, svc.Name = "farm", "far"
		svc.Spec.ClusterIP = corev1.ClusterIPNone
		svc.Spec.Ports = []corev1.ServicePort{{Name: "https", Port: 443}}
		_, err = client.For(cl, kind.Service).Create(t.Context(), svc)
		require.NoError(t, err)
		slice := kind.EndpointSlice.New()
		slice.Namespace, slice.Name, slice.Labels = "farm", "far", map[string]string{discoveryv1.LabelServiceName: "far"}
		slice.AddressType, slice.Ports = discoveryv1.AddressTypeIPv4, []discoveryv1.EndpointPort{{Name: new("https"), Port: new(int32(8443))}}
		slice.Endpoints = []discoveryv1.Endpoint{{Addresses: []string{"192.0.2.7"}}}
		_, err = client.For(cl, kind.EndpointSlice).Create(t.Context(), slice)
		require.NoError(t, err)
		time.Sleep(2 * time.Second)
		synctest.Wait()
		require.Equal(t, "True Passed", available("v1.far.example.com"))
		require.Equal(t, "192.0.2.7:8443", <-dialled)
		require.Equal(t, "pickers ann late", colour("far.example.com"))

		_, body = ask("/apis")
		require.NotContains(t, body, `"freshness":"Stale"`)
		require.Less(t, strings.Index(body, `"name":"storagemigration.k8s.io"`), strings.Index(body, `"name":"far.example.com"`))
		require.Less(t, strings.Index(body, `"name":"far.example.com"`), strings.Index(body, `"name":"near.example.com"`), "groups stand by priority")
		_, body = ask("/apis/far.example.com")
		require.Contains(t, body, `"groupVersion":"far.example.com/v1"`)
		_, body = ask("/openapi/v3")
		require.Contains(t, body, `"apis/far.example.com/v1":{"serverRelativeURL":"/openapi/v3/apis/far.example.com/v1?hash=`)
		require.Contains(t, body, `"apis/apps/v1"`)
		_, body = ask("/openapi/v3/apis/near.example.com/v1")
		require.Contains(t, body, "/apis/near.example.com/v1/namespaces/{namespace}/fruits")
		_, body = ask("/openapi/v2")
		require.Contains(t, body, "/apis/far.example.com/v1/namespaces/{namespace}/fruits")
		require.Contains(t, body, "/apis/apps/v1/namespaces/{namespace}/deployments")

		conn, _, err := websocket.Dial(t.Context(), "ws://front/apis/far.example.com/v1/fruits/plum/talk", &websocket.DialOptions{
			HTTPClient: &http.Client{Transport: transport}, Subprotocols: []string{"base64url.bearer.authorization.k8s.io.c2VjcmV0", "talk"},
		})
		require.NoError(t, err)
		_, said, err := conn.Read(t.Context())
		require.NoError(t, err)
		require.Equal(t, "hello ann", string(said))
		_ = conn.CloseNow()

		// Redirects are not passed on.
		const fruits, refusal = "/apis/far.example.com/v1/fruits", "502 the backend attempted to redirect this request, which is not permitted"
		for query, want := range map[string]string{
			"code=302&location=/other": refusal, "code=308&location=/other": refusal, "code=304": "304 ", "code=201&location=/other": "201 " + fruits,
		} {
			code, body = ask(fruits + "?" + query)
			require.Equal(t, want, strconv.Itoa(code)+" "+body, query)
		}
		_, resp, err := websocket.Dial(t.Context(), "ws://front"+fruits+"?code=302&location=/other", &websocket.DialOptions{HTTPClient: &http.Client{Transport: transport}}) //nolint:bodyclose // websocket has read it
		require.Error(t, err)
		require.Equal(t, http.StatusServiceUnavailable, resp.StatusCode)

		// The other server sees the request that was authorized.
		send := func(target string, header ...string) string {
			conn, err := front.DialContext(t.Context(), "mem", "front")
			require.NoError(t, err)
			return forwardingtest.Request{Host: "front", Target: target, Header: header}.Send(t, conn)
		}
		body = send("http://other"+fruits+"/echo?a=b", "X_Remote_Group: forged", "X.Remote.Extra.A: forged", "X.Forwarded.Uri: forged")
		require.Contains(t, body, "200 "+fruits+"/echo?a=b ")
		require.NotContains(t, body, "forged")
		require.Contains(t, send(fruits+"/echo?a#&fieldSelector=metadata.name=plum"), `"code":400`)
		require.Contains(t, send(fruits+"/echo?a;watch=true"), `"code":400`)
		body = send(fruits+"/echo", "Connection: Upgrade", "Upgrade: h2c")
		require.Contains(t, body, "200 "+fruits+"/echo ")
		require.NotContains(t, body, "h2c")

		// It goes away, and comes to be served here instead.
		stopRemote()
		time.Sleep(time.Minute)
		synctest.Wait()
		require.Equal(t, "False FailedDiscoveryCheck", available("v1.far.example.com"))
		code, _ = ask("/apis/far.example.com/v1/fruits")
		require.Equal(t, http.StatusServiceUnavailable, code)
		require.NoError(t, services.Delete(t.Context(), "", "v1.far.example.com"))
		synctest.Wait()
		code, _ = ask("/apis/far.example.com/v1/fruits")
		require.Equal(t, http.StatusNotFound, code)
	})
}

func TestAPIServiceRules(t *testing.T) {
	k := aggregation.Type().Kind()
	good := func() *aggregation.APIService {
		a := aggregation.Type().New()
		a.Name = "v1.example.com"
		a.Spec = aggregation.Spec{Group: "example.com", Version: "v1", GroupPriorityMinimum: 100, VersionPriority: 10, Service: &aggregation.ServiceReference{Namespace: "x", Name: "y"}}
		k.Default(a)
		return a
	}
	require.Equal(t, int32(443), *good().Spec.Service.Port)
	require.Empty(t, k.Validate(good(), nil))
	for want, change := range map[string]func(*aggregation.APIService){
		`metadata.name: Invalid value: "other": must be ` + "`spec.version+\".\"+spec.group`" + `: "v1.example.com"`: func(a *aggregation.APIService) { a.Name = "other" },
		`spec.groupPriorityMinimum: Invalid value: 0: must be positive and less than 20000`:                          func(a *aggregation.APIService) { a.Spec.GroupPriorityMinimum = 0 },
		`spec.versionPriority: Invalid value: 1001: must be positive and less than 1000`:                             func(a *aggregation.APIService) { a.Spec.VersionPriority = 1001 },
		`spec.service: Forbidden: APIServices are served here: with another server in their place nobody could change them back`: func(a *aggregation.APIService) {
			a.Name, a.Spec.Group = "v1."+aggregation.Group, aggregation.Group
		},
		`spec.service.name: Required value`: func(a *aggregation.APIService) { a.Spec.Service.Name = "" },
		`spec.insecureSkipTLSVerify: Invalid value: true: may not be true if caBundle is present`: func(a *aggregation.APIService) {
			a.Spec.InsecureSkipTLSVerify, a.Spec.CABundle = true, []byte("x")
		},
		`spec.caBundle: Invalid value: "1 bytes": local APIServices may not have a caBundle`: func(a *aggregation.APIService) { a.Spec.Service, a.Spec.CABundle = nil, []byte("x") },
	} {
		a := good()
		change(a)
		require.EqualError(t, k.Validate(a, nil).ToAggregate(), want)
	}
}

// sent is what the Go type of Kubernetes writes of an APIService.
const sent = "CiYKDnYxLmV4YW1wbGUuY29tEgAaACIAKgAyADgAQgBaBgoBYRIBYhItCg4KBGZhcm0SA2ZhchiTOhILZXhhbXBsZS5jb20aAnYxIAAqA3BlbTjQD0AKGiYKJAoJQXZhaWxhYmxlEgRUcnVl" +
	"GgUI6AcQACIGUGFzc2VkKgJvaw=="

// TestProtobuf reads what client-go sends, and stores it so that an earlier release can read it.
func TestProtobuf(t *testing.T) {
	message, err := base64.StdEncoding.DecodeString(sent)
	require.NoError(t, err)
	k := aggregation.Type().Kind()
	body, err := protoenvelope.Wrap(k.APIVersion(), k.Name, message)
	require.NoError(t, err)
	got, err := k.Decode(body)
	require.NoError(t, err)
	want := aggregation.Type().New()
	want.Name, want.Labels = "v1.example.com", map[string]string{"a": "b"}
	want.Spec = aggregation.Spec{
		Group: "example.com", Version: "v1", GroupPriorityMinimum: 2000, VersionPriority: 10, CABundle: []byte("pem"),
		Service: &aggregation.ServiceReference{Namespace: "farm", Name: "far", Port: new(int32(7443))},
	}
	want.Status.Conditions = []aggregation.Condition{{
		Type: "Available", Status: metav1.ConditionTrue, LastTransitionTime: metav1.Unix(1000, 0), Reason: "Passed", Message: "ok",
	}}
	require.Equal(t, want, got)

	for name, encode := range map[string]func(kind.Instance) ([]byte, error){"sent": k.EncodeProtobuf, "stored": k.Encode} {
		data, err := encode(want)
		require.NoError(t, err)
		require.Equal(t, name == "stored", json.Valid(data), name)
		again, err := k.Decode(data)
		require.NoError(t, err)
		require.Equal(t, want, again, name)
	}
}
