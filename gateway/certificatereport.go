package gateway

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/internal/conn/urgent"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

const (
	// maxNotice limits how early a certificate is due. Otherwise that is a fifth of its lifetime: ACME clients renew it at a third.
	maxNotice = 30 * 24 * time.Hour

	// handshakeMemory is how long the trouble of a handshake counts, unless a later one shows that it is over.
	handshakeMemory = time.Hour

	maxHandshakeTroubles = 100 // clients choose the hosts
	maxDetailBytes       = 512
)

// reportCertificates tells the control plane what is wrong with the server's certificates, for as long as that lasts.
func (s *Server) reportCertificates(ctx context.Context) {
	host, _ := os.Hostname() // it only helps to find the gateway
	for pause := gatewayapi.ReportInterval; rungroup.Sleep(ctx, pause); {
		pause = gatewayapi.ReportInterval
		troubles := s.certificateTroubles(time.Now())
		if len(troubles) == 0 {
			continue
		}
		for i, t := range troubles {
			troubles[i].Host, troubles[i].Detail = host, t.Detail[:min(len(t.Detail), maxDetailBytes)]
		}

		sending, cancel := context.WithTimeout(urgent.MarkOptional(ctx), gatewayapi.ReportInterval)
		err := gatewayapi.Send(sending, s.reads.Client, &gatewayapi.Report{Certificates: troubles})
		cancel()
		if err != nil {
			s.cfg.Logger.Debug("cannot report the TLS certificate to the control plane", zap.Error(err))
		}
		if isRejected(err) {
			pause = rejectedReportPause
		}
	}
}

// certificateTroubles returns as many as fit into a report, and each time the same ones.
func (s *Server) certificateTroubles(now time.Time) []gatewayapi.CertificateTrouble {
	all := s.handshakes.troubles(now)
	if s.certificate != nil {
		all = append(all, s.certificate.troubles(now)...)
	} else {
		for i := range s.cfg.TLS.Certificates {
			if leaf := leafOf(&s.cfg.TLS.Certificates[i]); leaf != nil {
				all = append(all, expiryTroubles(certificateName(leaf), leaf, now)...)
			}
		}
	}

	slices.SortFunc(all, func(a, b gatewayapi.CertificateTrouble) int {
		order := []gatewayapi.CertificateState{gatewayapi.CertificateInvalid, gatewayapi.CertificateDue, gatewayapi.CertificateFailing}
		return cmp.Or(slices.Index(order, a.State)-slices.Index(order, b.State), cmp.Compare(a.Name, b.Name))
	})
	return all[:min(len(all), gatewayapi.MaxCertificateTroubles)]
}

// expiryTroubles returns at most one.
func expiryTroubles(name string, leaf *x509.Certificate, now time.Time) []gatewayapi.CertificateTrouble {
	t := gatewayapi.CertificateTrouble{Name: name, State: gatewayapi.CertificateInvalid}
	switch expiry := leaf.NotAfter.UTC().Format(time.RFC3339); {
	case now.After(leaf.NotAfter):
		t.Detail = "expired at " + expiry
	case now.Before(leaf.NotBefore):
		t.Detail = "is not valid before " + leaf.NotBefore.UTC().Format(time.RFC3339)
	case leaf.NotAfter.Sub(now) < min(leaf.NotAfter.Sub(leaf.NotBefore)/5, maxNotice):
		t.State, t.Detail = gatewayapi.CertificateDue, "expires at "+expiry
	default:
		return nil
	}
	return []gatewayapi.CertificateTrouble{t}
}

// issuerTroubles reports that the certificate of the leaf's issuer is due or has expired. That is only a warning, and the rest of the
// chain is not checked, because clients may have another path to a root.
func issuerTroubles(name string, pair *tls.Certificate, now time.Time) (troubles []gatewayapi.CertificateTrouble) {
	for _, raw := range pair.Certificate[1:] {
		issuer, err := x509.ParseCertificate(raw)
		if err != nil || !bytes.Equal(issuer.RawSubject, pair.Leaf.RawIssuer) {
			continue
		}
		if troubles = expiryTroubles(name, issuer, now); troubles == nil {
			return nil // the file may have an earlier certificate of the same issuer too
		}
		troubles[0] = failingCertificate(name, fmt.Sprintf("has the issuer %q, whose certificate %s", issuer.Subject, troubles[0].Detail))
	}
	return troubles
}

func failingCertificate(name, detail string) gatewayapi.CertificateTrouble {
	return gatewayapi.CertificateTrouble{Name: name, State: gatewayapi.CertificateFailing, Detail: detail}
}

// handshakeResults remembers the troubles in the results of an application's GetCertificate, which is all that a server sees of ACME. A
// renewal that keeps failing shows as a certificate that becomes due. The zero value is ready, and safe for concurrent use.
type handshakeResults struct {
	mu        sync.Mutex
	hasServed bool
	troubled  map[handshakeKey]handshakeResult
}

type handshakeKey struct {
	name      string
	algorithm x509.PublicKeyAlgorithm // a host can have a certificate for each; zero for an error
}

// handshakeResult has either a leaf or an error.
type handshakeResult struct {
	leaf *x509.Certificate
	err  error
	at   time.Time
}

// note records one result. Any client can provoke an error, with a host that the application does not serve. So an error counts only if
// it is that of a request, as to a CA, or while the server has never had a certificate.
func (h *handshakeResults) note(hello *tls.ClientHelloInfo, d domain, cert *tls.Certificate, err error) {
	isChallenge := slices.Contains(hello.SupportedProtos, "acme-tls/1") // of a CA, by RFC 8737
	if isChallenge || len(hello.ServerName) > validation.DNS1123SubdomainMaxLength {
		return
	}
	_, inDomain := d.locate(hello.ServerName)
	host, leaf, now := handshakeKey{name: "for " + strings.ToLower(hello.ServerName)}, leafOf(cert), time.Now()

	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil {
		if isOwnHost := inDomain && hello.ServerName != ""; isOwnHost && (isOfRequest(err) || !h.hasServed) {
			h.remember(host, handshakeResult{err: err, at: now})
		}
		return
	}
	if leaf == nil {
		return
	}

	if !h.hasServed {
		h.hasServed = true
		maps.DeleteFunc(h.troubled, func(_ handshakeKey, r handshakeResult) bool { return !isOfRequest(r.err) })
	}
	served := handshakeKey{name: certificateName(leaf), algorithm: leaf.PublicKeyAlgorithm}
	delete(h.troubled, host)
	delete(h.troubled, served)
	if len(expiryTroubles(served.name, leaf, now)) > 0 {
		h.remember(served, handshakeResult{leaf: leaf, at: now})
	}
}

// remember leaves half of the capacity to certificates, which no client can make up.
func (h *handshakeResults) remember(key handshakeKey, r handshakeResult) {
	if h.troubled == nil {
		h.troubled = map[handshakeKey]handshakeResult{}
	}
	limit := maxHandshakeTroubles
	if r.err != nil {
		limit /= 2
	}
	if _, known := h.troubled[key]; known || len(h.troubled) < limit {
		h.troubled[key] = r
	}
}

func (h *handshakeResults) troubles(now time.Time) (all []gatewayapi.CertificateTrouble) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, r := range h.troubled {
		switch {
		case now.Sub(r.at) > handshakeMemory:
			delete(h.troubled, key)
		case r.err != nil:
			all = append(all, failingCertificate(key.name, "cannot be obtained: "+r.err.Error()))
		default:
			all = append(all, expiryTroubles(key.name, r.leaf, now)...)
		}
	}
	return all
}

func isOfRequest(err error) bool { return errors.As(err, new(*url.Error)) }

// leafOf returns nil if there is no certificate, or it cannot be parsed.
func leafOf(cert *tls.Certificate) *x509.Certificate {
	if cert == nil || len(cert.Certificate) == 0 {
		return nil
	}
	if cert.Leaf != nil {
		return cert.Leaf
	}
	leaf, _ := x509.ParseCertificate(cert.Certificate[0]) // the handshake reports the error
	return leaf
}

// certificateName names a certificate that has no file.
func certificateName(leaf *x509.Certificate) string {
	if len(leaf.DNSNames) > 0 {
		return "for " + leaf.DNSNames[0]
	}
	return "for " + leaf.Subject.String()
}
