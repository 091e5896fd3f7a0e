package aggregation

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"reflect"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/conn/forwarding"
	"github.com/keelson-dev/keelson/internal/conn/linger"
)

const (
	readTimeout = 5 * time.Second // of a document that this server asks for itself
	maxDocument = 64 << 20
)

// server is another API server, for one version of a group.
type server struct {
	version    schema.GroupVersion
	uid        types.UID // of its APIService, if it is behind a Service
	priorities [2]int32  // of the group and of the version
	pass       func(w http.ResponseWriter, r *http.Request, user authn.User) error
	stop       func() // ends what tends it
	fallback   bool   // one of Config.Fallbacks

	mu        sync.Mutex
	available bool
	resources []metav1.APIResource
	outages   map[string]int // by reason
}

// inProcess is a server in this program.
func inProcess(version schema.GroupVersion, h http.Handler) *server {
	s := &server{version: version}
	s.priorities[0], s.priorities[1], _ = wire.Priorities(version)
	s.pass = func(w http.ResponseWriter, r *http.Request, user authn.User) error {
		r = r.Clone(r.Context())
		authn.SetRemote(r.Header, user)
		h.ServeHTTP(w, r)
		return nil
	}
	return s
}

// remote is a server behind a Service, with its connections. An error says why it can't be reached as the object wants it.
func (c *Controller) remote(a *APIService) (*server, *http.Transport, error) {
	s := &server{version: schema.GroupVersion{Group: a.Spec.Group, Version: a.Spec.Version}, priorities: [2]int32{a.Spec.GroupPriorityMinimum, a.Spec.VersionPriority}}
	s.uid = a.UID
	ref := *a.Spec.Service
	host := ref.Name + "." + ref.Namespace + ".svc"
	cfg := &tls.Config{
		MinVersion: tls.VersionTLS12, GetClientCertificate: c.cfg.Certificate, ServerName: host, NextProtos: []string{"http/1.1"}, // upgrades need it
		InsecureSkipVerify: a.Spec.InsecureSkipTLSVerify, //nolint:gosec // the object says so
	}
	if len(a.Spec.CABundle) > 0 {
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(a.Spec.CABundle) {
			return s, nil, errors.New("unable to load root certificates: unable to parse bytes as PEM block")
		}
	}
	transport := &http.Transport{
		TLSClientConfig: cfg, DisableCompression: true, MaxIdleConnsPerHost: 16, IdleConnTimeout: 90 * time.Second,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			address, err := nodeproxy.ServiceAddress(ctx, c.client, ref.Namespace, ref.Name, int32(ref.port()))
			if err != nil {
				return nil, err
			}
			return c.cfg.Dial(ctx, network, address)
		},
	}
	s.pass = func(w http.ResponseWriter, r *http.Request, user authn.User) (err error) {
		linger.Proxy(&httputil.ReverseProxy{
			Transport: transport, FlushInterval: -1,
			Rewrite: func(pr *httputil.ProxyRequest) {
				pr.Out.URL.Scheme, pr.Out.URL.Host, pr.Out.Host = "https", host, host
				pr.Out.Header["X-Forwarded-For"] = pr.In.Header["X-Forwarded-For"]
				forwarding.SetXForwarded(pr)
				pr.Out.Header.Set("X-Forwarded-Uri", r.URL.EscapedPath())
				forwarding.DropH2C(pr.Out.Header)
				authn.SetRemote(pr.Out.Header, user)
			},
			ModifyResponse: func(resp *http.Response) error {
				upgrade := httpguts.HeaderValuesContainsToken(resp.Request.Header["Connection"], "Upgrade")
				if upgrade && resp.StatusCode != http.StatusSwitchingProtocols && resp.StatusCode < http.StatusBadRequest {
					return fmt.Errorf("invalid upgrade response: status code %d", resp.StatusCode)
				}
				rejectRedirect(resp)
				for name := range resp.Header {
					w.Header().Del(name) // that server's, and not one beside this one's
				}
				return nil
			},
			ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, cause error) { err = cause },
		}, w, r)
		return err
	}
	return s, transport, nil
}

// rejectRedirect replaces a redirect with an error. Clients would follow it, and take their credentials wherever it points.
func rejectRedirect(resp *http.Response) {
	if resp.StatusCode/100 != 3 || resp.Header.Get("Location") == "" {
		return
	}
	const message = "the backend attempted to redirect this request, which is not permitted"
	_ = resp.Body.Close()
	*resp = http.Response{
		StatusCode: http.StatusBadGateway, Header: http.Header{"Content-Type": {"text/plain; charset=utf-8"}},
		Body: io.NopCloser(strings.NewReader(message)), ContentLength: int64(len(message)),
	}
}

// inherit takes what is known about a server's predecessor, until it has been checked itself. s must not be in use yet.
func (s *server) inherit(old *server) {
	old.mu.Lock()
	defer old.mu.Unlock()
	s.available, s.resources = old.available && s.pass != nil, old.resources
}

// delegate is the server as the front knows it.
func (s *server) delegate() wire.Delegate {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := wire.Delegate{GroupVersion: s.version, GroupPriority: s.priorities[0], VersionPriority: s.priorities[1], Fallback: s.fallback, Serve: s.serve, Read: s.read}
	if s.available {
		d.Resources = s.resources
	}
	return d
}

// serve passes a request on, with the name of its user.
func (s *server) serve(w http.ResponseWriter, r *http.Request, user authn.User) error {
	r, err := forwarding.Check(r)
	if err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	s.mu.Lock()
	available := s.available
	s.mu.Unlock()
	if !available {
		return unavailable(errors.New("service unavailable"))
	}
	if err := s.pass(w, r, user); err != nil {
		return unavailable(err)
	}
	return nil
}

func unavailable(cause error) error {
	return apierrors.NewGenericServerResponse(http.StatusServiceUnavailable, "", schema.GroupResource{}, "", cause.Error(), 0, true)
}

// read gets a document of the server's, in JSON.
func (s *server) read(ctx context.Context, path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	answer, err := get(ctx, s.pass, authn.System("kube-aggregator"), path)
	if err != nil {
		return nil, err
	}
	if answer.code != http.StatusOK {
		return nil, fmt.Errorf("bad status: %d", answer.code)
	}
	return answer.body.Bytes(), nil
}

// get sends a GET request for JSON to serve, and returns the whole response.
func get(ctx context.Context, serve func(http.ResponseWriter, *http.Request, authn.User) error, user authn.User, path string) (*document, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://apiserver"+path, nil)
	if err != nil {
		return nil, err
	}
	r.RequestURI, r.RemoteAddr = path, "127.0.0.1:0"
	r.Header.Set("Accept", "application/json")
	answer := &document{header: http.Header{}, code: http.StatusOK}
	return answer, serve(answer, r, user)
}

// document is an answer that is kept.
type document struct {
	header http.Header
	code   int
	body   bytes.Buffer
}

func (d *document) Header() http.Header  { return d.header }
func (d *document) WriteHeader(code int) { d.code = code }

func (d *document) Write(p []byte) (int, error) {
	if d.body.Len()+len(p) > maxDocument {
		return 0, fmt.Errorf("the document has more than %d bytes", maxDocument)
	}
	return d.body.Write(p)
}

// look reads what the server has, which is also how it is known to answer.
func (s *server) look(ctx context.Context) ([]metav1.APIResource, error) {
	path := "/apis/" + s.version.Group + "/" + s.version.Version
	if s.version.Group == "" {
		path = "/api/" + s.version.Version
	}
	data, err := s.read(ctx, path)
	if err != nil {
		return nil, fmt.Errorf("failing or missing response from %s: %w", path, err)
	}
	var list metav1.APIResourceList
	if err := json.Unmarshal(data, &list); err != nil {
		return nil, fmt.Errorf("the answer to %s is no APIResourceList: %w", path, err)
	}
	if list.APIResources == nil {
		list.APIResources = []metav1.APIResource{}
	}
	return list.APIResources, nil
}

// learn notes what was found, and reports whether that is news. What a server had is remembered while it does not answer.
func (s *server) learn(resources []metav1.APIResource, available bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.available == available && (!available || reflect.DeepEqual(s.resources, resources)) {
		return false
	}
	s.available = available
	if available {
		s.resources = resources
	}
	return true
}
