package nodeproxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	netutil "k8s.io/apimachinery/pkg/util/net"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/forwarding"
	"github.com/keelson-dev/keelson/internal/conn/linger"
)

// Forward passes a request on to the program behind a pod, a Service or a node, which is their subresource proxy. id is NAME, NAME:PORT
// or SCHEME:NAME:PORT. path is what follows "proxy" in the request's path, empty or with a slash in front, and still escaped. As with
// ServeHTTP, an error is a status for the client, and nothing was written then.
func (p *Proxy) Forward(w http.ResponseWriter, r *http.Request, k *kind.Kind, namespace, id, path string) error {
	r, err := forwarding.Check(r)
	if err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	scheme, name, port, ok := netutil.SplitSchemeNamePort(id)
	if !ok {
		return apierrors.NewBadRequest(fmt.Sprintf("invalid %s request %q", k.Singular, id))
	}
	if path == "" && r.Header.Get("Upgrade") == "" && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		to := *r.URL // links in a page are relative to its path, which has to end in a slash
		to.Path, to.RawPath = to.Path+"/", ""
		w.Header().Set("Location", to.RequestURI())
		w.WriteHeader(http.StatusMovedPermanently)
		return nil
	}
	to, transport, err := p.backend(r.Context(), k, namespace, name, port)
	if err != nil {
		return err
	}
	if to.Scheme == "" {
		to.Scheme = "http"
		if scheme != "" {
			to.Scheme = scheme
		}
	}
	defer transport.CloseIdleConnections()
	if to.Path, err = url.PathUnescape(path); err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	to.RawPath, to.RawQuery = path, r.URL.RawQuery
	to.RawPath, to.ForceQuery = forwarding.EscapedPath(to), r.URL.ForceQuery
	seen := links{prefix: strings.TrimSuffix(r.URL.Path, to.Path), hosts: []string{to.Host, r.Host}}
	rp := &httputil.ReverseProxy{
		Transport:     transport,
		FlushInterval: -1,
		Rewrite: func(pr *httputil.ProxyRequest) {
			pr.Out.URL = to
			pr.Out.Header["X-Forwarded-For"] = pr.In.Header["X-Forwarded-For"]
			forwarding.SetXForwarded(pr)
			pr.Out.Header.Set("X-Forwarded-Uri", r.URL.EscapedPath())
			authn.DropCredentials(pr.Out.Header)
		},
		ModifyResponse: func(resp *http.Response) error {
			if isUpgrade(r) && resp.StatusCode != http.StatusSwitchingProtocols && resp.StatusCode < http.StatusBadRequest {
				return upgradeError(resp)
			}
			for name := range resp.Header {
				w.Header().Del(name)                                  // the program's, and not one beside the API's own
				if strings.HasPrefix(name, "Access-Control-Allow-") { // who may read the API's answers is not the program's to say
					resp.Header.Del(name)
				}
			}
			return seen.answer(resp)
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, cause error) {
			if err = cause; !errors.As(cause, new(apierrors.APIStatus)) {
				err = apierrors.NewServiceUnavailable(fmt.Sprintf("error trying to reach service: %v", cause))
			}
		},
	}
	linger.Proxy(rp, w, r)
	return err
}

// backend finds the program. The URL has a host, and a scheme where the client has no choice.
func (p *Proxy) backend(ctx context.Context, k *kind.Kind, namespace, name, port string) (*url.URL, *http.Transport, error) {
	plain := &http.Transport{
		DisableKeepAlives: true, DisableCompression: true, DialContext: (&net.Dialer{}).DialContext,
		// Programs in pods have certificates of anybody's making; the API promises no more than that the connection is encrypted.
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}}, //nolint:gosec // see above
	}
	var address string
	var err error
	switch {
	case k.Is(kind.Pod.Kind()):
		address, err = p.podAddress(ctx, namespace, name, port)
	case k.Is(kind.Service.Kind()):
		address, err = p.serviceAddress(ctx, namespace, name, port)
	case k.Is(kind.Node.Kind()):
		node, err := client.For(p.client, kind.Node).Get(ctx, "", name)
		if err != nil {
			return nil, nil, err
		}
		agent, err := Address(node)
		host, agentPort, _ := net.SplitHostPort(agent)
		if port == "" || err == nil && port == agentPort {
			return &url.URL{Scheme: p.url(target{node: node}).Scheme, Host: name}, p.transport(node), nil
		}
		if err != nil {
			return nil, nil, apierrors.NewBadRequest(err.Error())
		}
		return &url.URL{Host: net.JoinHostPort(host, port)}, plain, p.allowed(host)
	default:
		return nil, nil, apierrors.NewBadRequest(fmt.Sprintf("%s have no program to reach", k))
	}
	return &url.URL{Host: address}, plain, err
}

func (p *Proxy) podAddress(ctx context.Context, namespace, name, port string) (string, error) {
	pod, err := client.For(p.client, kind.Pod).Get(ctx, namespace, name)
	if err != nil {
		return "", err
	}
	for _, c := range pod.Spec.Containers {
		if port == "" && len(c.Ports) > 0 {
			port = strconv.Itoa(int(c.Ports[0].ContainerPort))
		}
	}
	if port == "" {
		port = "80"
	}
	return net.JoinHostPort(pod.Status.PodIP, port), p.allowed(pod.Status.PodIP)
}

// serviceAddress picks an endpoint that is a pod of the Service's namespace: else whoever may write endpoints could reach anything that
// the control plane can.
func (p *Proxy) serviceAddress(ctx context.Context, namespace, name, port string) (string, error) {
	svc, err := client.For(p.client, kind.Service).Get(ctx, namespace, name)
	if err != nil {
		return "", err
	}
	if n, err := strconv.Atoi(port); err == nil {
		if port, err = portNamed(svc, n); err != nil {
			return "", err
		}
	}
	return endpointOf(ctx, p.client, namespace, name, port, func(e *discoveryv1.Endpoint) bool {
		if e.TargetRef == nil || e.TargetRef.Namespace != namespace || p.allowed(e.Addresses[0]) != nil {
			return false
		}
		pod, err := client.For(p.client, kind.Pod).Get(ctx, namespace, e.TargetRef.Name)
		return err == nil && (pod.Status.PodIP == e.Addresses[0] || hasIP(pod, e.Addresses[0]))
	})
}

func hasIP(pod *corev1.Pod, address string) bool {
	for _, ip := range pod.Status.PodIPs {
		if ip.IP == address {
			return true
		}
	}
	return false
}

// allowed refuses what is the control plane's own machine or its link: a pod's status says where the pod is, and is not to be trusted
// with that.
func (p *Proxy) allowed(address string) error {
	a, err := netip.ParseAddr(address)
	if err == nil && (p.cfg.Loopback.Contains(a) || a.IsGlobalUnicast()) {
		return nil
	}
	return apierrors.NewBadRequest("address not allowed")
}
