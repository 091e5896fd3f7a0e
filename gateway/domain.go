package gateway

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
)

var errOtherHost = &Error{Code: http.StatusMisdirectedRequest}

// domain is a parsed ServerConfig.Domain. The zero value contains every host.
type domain struct{ name, port string }

func parseDomain(text string) (domain, error) {
	if text == "" {
		return domain{}, nil
	}
	d := domain{name: hostName(text), port: (&url.URL{Host: text}).Port()}
	_, portErr := strconv.ParseUint(d.port, 10, 16)
	validName := len(validation.IsDNS1123Subdomain(d.name)) == 0 || net.ParseIP(d.name) != nil
	if !validName || (d.port != "" && portErr != nil) {
		return domain{}, fmt.Errorf("gateway: Domain: %q, want a host with an optional port, such as apps.example.com", text)
	}
	return d, nil
}

// hostName returns host in lower case, without its port and trailing dot.
func hostName(host string) string {
	return strings.TrimSuffix(strings.ToLower((&url.URL{Host: host}).Hostname()), ".")
}

// locate returns the labels of a host that precede the domain, and whether the host is the domain or below it.
func (d domain) locate(host string) (subdomain string, contained bool) {
	name := hostName(host)
	if d.name == "" || name == d.name {
		return "", true
	}
	subdomain, contained = strings.CutSuffix(name, "."+d.name)
	return subdomain, contained && subdomain != ""
}

// isCoveredBy reports whether a certificate is valid for the domain, or for any of its subdomains.
func (d domain) isCoveredBy(cert *x509.Certificate) bool {
	return d.name == "" || cert.VerifyHostname(d.name) == nil || slices.ContainsFunc(cert.DNSNames, func(name string) bool {
		_, contained := d.locate(name)
		return contained
	})
}

type subdomainKey struct{}

// Subdomain returns the part of the host that precedes ServerConfig.Domain in a request to a [Server], in lower case: "a.b" for
// a.b.example.com. It is empty for the domain itself, and if Domain is not set.
func Subdomain(r *http.Request) string {
	subdomain, _ := r.Context().Value(subdomainKey{}).(string)
	return subdomain
}

// apiHandler is an endpoint from Definition.Handle.
type apiHandler struct {
	pattern string
	handle  func(http.ResponseWriter, *http.Request, client.Client) error
}

// withAPI returns a handler that serves the application's API at the domain, and passes the requests for subdomains to the gateway.
func (s *Server) withAPI(endpoints []apiHandler, c client.Client) (_ http.Handler, err error) {
	if s.domain.name == "" {
		return nil, errors.New("gateway: Domain: required, since it is the host at which the endpoints of Handle are served")
	}
	defer func() {
		if mistake := recover(); mistake != nil { // ServeMux has no other way to report an invalid pattern
			err = fmt.Errorf("gateway: Handle: %v", mistake)
		}
	}()
	api := http.NewServeMux()
	for _, e := range endpoints {
		api.HandleFunc(e.pattern, func(w http.ResponseWriter, r *http.Request) {
			r = r.Clone(r.Context())
			r.URL.Scheme, r.URL.Host = "http", r.Host
			if r.TLS != nil {
				r.URL.Scheme = "https"
			}
			if err := e.handle(w, r, c); err != nil {
				s.apiError(r, err).send(w, r, s.cfg.ErrorHandler)
			}
		})
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if Subdomain(r) == "" {
			api.ServeHTTP(w, r)
		} else {
			s.gateway.ServeHTTP(w, r)
		}
	}), nil
}

func (s *Server) apiError(r *http.Request, err error) *Error {
	if response, ok := errors.AsType[*Error](err); ok {
		return response
	}
	if errors.Is(err, agent.ErrNoFreeUnit) {
		return temporary(http.StatusServiceUnavailable, "the set has no free unit")
	}
	if status, ok := errors.AsType[*apierrors.StatusError](err); ok {
		switch code := int(status.ErrStatus.Code); code {
		case http.StatusBadRequest, http.StatusNotFound, http.StatusConflict, http.StatusUnprocessableEntity:
			return &Error{Code: code, Message: status.ErrStatus.Message}
		}
	}
	if r.Context().Err() == nil {
		s.cfg.Logger.Warn("an endpoint of the application has failed", zap.String("pattern", r.Pattern), zap.Error(explainDenial(err)))
	}
	return temporary(http.StatusServiceUnavailable, "")
}

// redirect returns the handler of ServerConfig.RedirectAddress. secure is where the server listens for HTTPS.
func (s *Server) redirect(secure net.Addr) http.Handler {
	port := s.domain.port
	if s.domain.name == "" {
		port = (&url.URL{Host: secure.String()}).Port()
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, contained := s.domain.locate(r.Host); !contained || hostName(r.Host) == "" {
			errOtherHost.send(w, r, s.cfg.ErrorHandler)
			return
		}
		host := net.JoinHostPort(hostName(r.Host), port) // which also puts an IPv6 address in brackets
		host = strings.TrimSuffix(strings.TrimSuffix(host, ":443"), ":")
		target := url.URL{Scheme: "https", Host: host, Path: r.URL.Path, RawPath: r.URL.RawPath, RawQuery: r.URL.RawQuery}
		http.Redirect(w, r, target.String(), http.StatusPermanentRedirect)
	})
}
