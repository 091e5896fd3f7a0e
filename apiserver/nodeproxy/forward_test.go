package nodeproxy_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
)

// program is what runs in a pod: it tells what it was asked, and has a page with links.
func program(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/page":
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Access-Control-Allow-Origin", "*")
		_, _ = io.WriteString(w, `<!doctype html><p class="/x">a &amp; b</p><a href="/next?q=1">n</a><img src="rel.png"><a href="https://example.com/">e</a>`)
	case "/moved":
		http.Redirect(w, r, "/page", http.StatusFound)
	case "/uri":
		_, _ = io.WriteString(w, r.Header.Get("X-Forwarded-Uri"))
	case "/echo":
		conn, err := websocket.Accept(w, r, nil)
		if err != nil {
			return
		}
		defer func() { _ = conn.CloseNow() }()
		kind, msg, err := conn.Read(r.Context())
		if err == nil {
			_ = conn.Write(r.Context(), kind, append([]byte("echo "), msg...))
			_, _, _ = conn.Read(r.Context())
		}
	default:
		body, _ := io.ReadAll(r.Body)
		_, _ = fmt.Fprintf(w, "%s %s body=%q auth=%q as=%q", r.Method, r.RequestURI, body, r.Header.Get("Authorization"), r.Header.Get("Impersonate-User"))
	}
}

// lists is a client that also lists slices.
type lists struct{ objects }

func (l lists) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if req.Verb != client.List {
		return l.objects.Do(ctx, req)
	}
	resp := &client.Response{}
	for name, obj := range l.objects {
		if strings.HasPrefix(name, "EndpointSlice ") && strings.Contains(req.List.LabelSelector, obj.GetLabels()[discoveryv1.LabelServiceName]) {
			resp.Items = append(resp.Items, obj)
		}
	}
	return resp, nil
}

// behind is a cluster with a pod whose program listens on port, and Services before it.
func behind(port int32) lists {
	c := cluster()
	p := c["Pod p"].(*corev1.Pod)
	p.Status.PodIP = "127.0.0.1"
	p.Spec.Containers[0].Ports = []corev1.ContainerPort{{ContainerPort: port}}
	far := kind.Pod.New()
	far.Name, far.Namespace, far.Status.PodIP = "far", "x", "169.254.169.254"
	c["Pod far"] = far
	service := func(name string, e ...discoveryv1.Endpoint) {
		s := kind.Service.New()
		s.Name, s.Namespace = name, "x"
		s.Spec.Ports = []corev1.ServicePort{{Name: "http", Port: 80}}
		c["Service "+name] = s
		slice := kind.EndpointSlice.New()
		slice.Labels = map[string]string{discoveryv1.LabelServiceName: name}
		slice.Ports = []discoveryv1.EndpointPort{{Name: new("http"), Port: &port}}
		slice.Endpoints = e
		c["EndpointSlice "+name] = slice
	}
	pod := &corev1.ObjectReference{Kind: "Pod", Namespace: "x", Name: "p"}
	service("web",
		discoveryv1.Endpoint{Addresses: []string{"127.0.0.1"}, TargetRef: pod},
		discoveryv1.Endpoint{Addresses: []string{"192.0.2.1"}, TargetRef: pod, Conditions: discoveryv1.EndpointConditions{Ready: new(false)}})
	service("forged", discoveryv1.Endpoint{Addresses: []string{"127.0.0.1"}}, discoveryv1.Endpoint{Addresses: []string{"127.0.0.2"}, TargetRef: pod})
	return lists{c}
}

func TestForward(t *testing.T) {
	listens := func(s *httptest.Server) (string, int32) {
		t.Cleanup(s.Close)
		_, text, err := net.SplitHostPort(s.Listener.Addr().String())
		require.NoError(t, err)
		port, err := strconv.Atoi(text)
		require.NoError(t, err)
		return text, int32(port)
	}
	text, port := listens(httptest.NewServer(http.HandlerFunc(program)))
	secure, securePort := listens(httptest.NewTLSServer(http.HandlerFunc(program)))
	c := behind(port)
	svc, slice := c.objects["Service web"].(*corev1.Service), c.objects["EndpointSlice web"].(*discoveryv1.EndpointSlice)
	svc.Spec.Ports = append(svc.Spec.Ports, corev1.ServicePort{Name: "tls", Port: 443})
	slice.Ports = append(slice.Ports, discoveryv1.EndpointPort{Name: new("tls"), Port: &securePort})
	open, err := nodeproxy.New(c, nodeproxy.Config{Loopback: netip.MustParsePrefix("127.0.0.1/32")})
	require.NoError(t, err)
	strict, err := nodeproxy.New(c, nodeproxy.Config{})
	require.NoError(t, err)
	proxies := map[string]*nodeproxy.Proxy{"open": open, "strict": strict}
	kinds := map[string]*kind.Kind{"pods": kind.Pod.Kind(), "services": kind.Service.Kind(), "nodes": kind.Node.Kind()}
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s := strings.SplitN(r.URL.EscapedPath(), "/", 6) // "", whose, kind, id, "proxy", rest
		path := ""
		if len(s) > 5 {
			path = "/" + s[5]
		}
		if err := proxies[s[1]].Forward(w, r, kinds[s[2]], "x", s[3], path); err != nil {
			status := err.(apierrors.APIStatus).Status()
			http.Error(w, status.Message, int(status.Code))
		}
	}))
	defer front.Close()

	for _, tt := range []struct {
		method, path, body string
		code               int
		want               string
	}{
		{"GET", "/open/pods/p/proxy/a/b?x=1&x=2", "", 200, `GET /a/b?x=1&x=2 body="" auth="" as=""`},
		{"GET", "/open/pods/http:p:" + text + "/proxy/", "", 200, `GET / body="" auth="" as=""`},
		{"GET", "/open/pods/https:p:" + secure + "/proxy/x", "", 200, `GET /x body="" auth="" as=""`},
		{"GET", "/open/pods/https:p:" + secure + "/proxy/page", "", 200, `<a href="/open/pods/https:p:` + secure + `/proxy/next?q=1">n</a>`},
		{"GET", "/open/services/https:web:tls/proxy/x", "", 200, `GET /x body="" auth="" as=""`},
		{"GET", "/open/services/https:web:443/proxy/x", "", 200, `GET /x body="" auth="" as=""`},
		{"POST", "/open/services/web:80/proxy/a%2Fb//c/", "hello", 200, `POST /a%2Fb//c/ body="hello" auth="" as=""`},
		{"DELETE", "/open/services/web:80/proxy/x", "", 200, `DELETE /x body="" auth="" as=""`},
		{"GET", "/open/services/web:http/proxy/x", "", 200, `GET /x body="" auth="" as=""`},
		{"GET", "/open/pods/p/proxy/uri?x=1", "", 200, "/open/pods/p/proxy/uri"},
		{"GET", "/open/pods/p/proxy?x=1", "", 301, "/open/pods/p/proxy/?x=1"},
		{"GET", "/open/pods/p/proxy/moved", "", 302, "/open/pods/p/proxy/page"},
		{"GET", "/open/pods/p/proxy/page", "", 200, `<!doctype html><p class="/x">a &amp; b</p><a href="/open/pods/p/proxy/next?q=1">n</a><img src="rel.png"><a href="https://example.com/">e</a>`},
		{"GET", "/open/services/web:81/proxy/", "", 503, `no service port 81 found for service "web"`},
		{"GET", "/open/services/forged/proxy/", "", 503, `no endpoints available for service "forged"`},
		{"GET", "/open/services/gone/proxy/", "", 404, `"gone" not found`},
		{"GET", "/open/pods/a:b:c:d/proxy/", "", 400, `invalid pod request "a:b:c:d"`},
		{"GET", "/open/pods/far/proxy/latest/meta-data", "", 400, "address not allowed"},
		{"GET", "/strict/pods/p/proxy/", "", 400, "address not allowed"},
		{"GET", "/strict/services/web:80/proxy/", "", 503, "no endpoints available"},
		{"GET", "/open/pods/p:1/proxy/", "", 503, "error trying to reach service"},
	} {
		t.Run(tt.method+" "+tt.path, func(t *testing.T) {
			req, err := http.NewRequestWithContext(t.Context(), tt.method, front.URL+tt.path, strings.NewReader(tt.body))
			require.NoError(t, err)
			req.Header.Set("Authorization", "Bearer secret")
			req.Header.Set("Impersonate-User", "somebody")
			resp, err := (&http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}).Do(req)
			require.NoError(t, err)
			defer func() { _ = resp.Body.Close() }()
			data, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			require.Equal(t, tt.code, resp.StatusCode, "%s", data)
			if tt.code/100 == 3 {
				data = []byte(resp.Header.Get("Location"))
			}
			require.Contains(t, string(data), tt.want)
			require.Empty(t, resp.Header.Get("Access-Control-Allow-Origin"))
		})
	}
	t.Run("upgrade", func(t *testing.T) {
		conn, _, err := websocket.Dial(t.Context(), front.URL+"/open/services/web:80/proxy/echo", nil)
		require.NoError(t, err)
		defer func() { _ = conn.CloseNow() }()
		require.NoError(t, conn.Write(t.Context(), websocket.MessageText, []byte("hi")))
		_, msg, err := conn.Read(t.Context())
		require.NoError(t, err)
		require.Equal(t, "echo hi", string(msg))
	})
	t.Run("redirected upgrade", func(t *testing.T) {
		_, resp, err := websocket.Dial(t.Context(), front.URL+"/open/pods/p/proxy/moved", nil) //nolint:bodyclose // websocket has read it
		require.Error(t, err)
		require.Equal(t, http.StatusInternalServerError, resp.StatusCode)
	})
	http.DefaultClient.CloseIdleConnections()
	http.DefaultTransport.(*http.Transport).CloseIdleConnections()

	address, err := nodeproxy.ServiceAddress(t.Context(), c, "x", "web", 80)
	require.NoError(t, err)
	require.Equal(t, "127.0.0.1:"+text, address)
	_, err = nodeproxy.ServiceAddress(t.Context(), c, "x", "web", 444)
	require.True(t, apierrors.IsServiceUnavailable(err), err)
}
