package store_test

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/storetest"
)

func newCA(t *testing.T) *pki.CA {
	ca, err := pki.NewCA("members", 0)
	require.NoError(t, err)
	return ca
}

func issueTLS(t *testing.T, ca *pki.CA, req pki.Request) *tls.Config {
	pair, err := ca.Issue(req)
	require.NoError(t, err)
	cert, err := pair.TLS()
	require.NoError(t, err)
	return &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: ca.Pool(), ClientCAs: ca.Pool()}
}

func TestTLSMistakes(t *testing.T) {
	byAddress := func(r *pki.Request) { r.Hosts = []string{"192.0.2.1"} }
	serverOnly := func(r *pki.Request) { r.Client = false }
	callbacks := func(c *store.Config) {
		cert := &c.TLS.Certificates[0]
		c.TLS.Certificates = nil
		c.TLS.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return cert, nil }
		c.TLS.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil }
	}
	onlyAtA := func(c *store.Config) {
		if c.Name != "a" {
			c.TLS = nil
		}
	}
	for name, tc := range map[string]struct {
		request      func(*pki.Request)
		config       func(*store.Config)
		open, health string
	}{
		"address":                {request: byAddress, open: "valid for the member's Name"},
		"server only":            {request: serverOnly, open: "client authentication"},
		"empty":                  {config: func(c *store.Config) { c.TLS.Certificates[0] = tls.Certificate{} }, open: "is empty"},
		"address, callbacks":     {request: byAddress, config: callbacks, health: "valid for the member's Name"},
		"server only, callbacks": {request: serverOnly, config: callbacks, health: "client authentication"},
		"expired":                {request: func(r *pki.Request) { r.Validity = time.Second }, health: "renew it"},
		"wrong clock":            {config: func(c *store.Config) { c.TLS.Time = func() time.Time { return time.Unix(1, 0) } }, health: "clock"},
		"no ClientCAs":           {config: func(c *store.Config) { c.TLS.ClientCAs = nil }, health: "TLS.ClientCAs is nil"},
		"no RootCAs":             {config: func(c *store.Config) { c.TLS.RootCAs = nil }, health: "TLS.RootCAs is nil"},
		"wrong RootCAs":          {config: func(c *store.Config) { c.TLS.RootCAs = x509.NewCertPool() }, health: "unknown authority"},
		"one side":               {config: onlyAtA, health: "only one side uses TLS"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, ca := newFleet("a", "b"), newCA(t)
				defer f.closeAll(t)
				for _, p := range f.peers {
					req, cfg := pki.Request{Hosts: []string{p.Name}, Client: true}, f.config(p.Name)
					if tc.request != nil {
						tc.request(&req)
					}
					cfg.TLS = issueTLS(t, ca, req)
					if tc.config != nil {
						tc.config(&cfg)
					}
					time.Sleep(2 * time.Second)
					s, err := store.Open(t.Context(), cfg)
					if tc.open != "" {
						require.ErrorIs(t, err, store.ErrConfig)
						require.ErrorContains(t, err, tc.open)
						return
					}
					require.NoError(t, err)
					f.members[p.Name] = s
				}
				for _, s := range f.members {
					ctx, cancel := contextWithTimeout(t, 2*time.Second)
					health := s.Health(ctx)
					cancel()
					require.ErrorContains(t, health.Err(), tc.health)
					require.Contains(t, strings.Join(health.Alarms, "\n"), tc.health)
				}
			})
		})
	}
}

// TestTLSThatWorks gives each member a CA of its own, which only the other one trusts.
func TestTLSThatWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cas := map[string]*pki.CA{"a": newCA(t), "b": newCA(t)}
		trusted := map[string]*x509.CertPool{"a": cas["b"].Pool(), "b": cas["a"].Pool()}
		c := storetest.NewCluster(t, func(cfg *store.Config) {
			cfg.TLS = issueTLS(t, cas[cfg.Name], pki.Request{Hosts: []string{cfg.Name}, Client: true})
			unused := issueTLS(t, cas[cfg.Name], pki.Request{Hosts: []string{"web"}})
			cfg.TLS.Certificates = append(cfg.TLS.Certificates, unused.Certificates...)
			cfg.TLS.RootCAs, cfg.TLS.ClientCAs = trusted[cfg.Name], trusted[cfg.Name]
		}, "a", "b")
		time.Sleep(5 * time.Second)
		require.Zero(t, c.Member("a").Health(t.Context()))
	})
}

func TestTLSConnectionsOutliveARenewedCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newCA(t)
		c := storetest.NewCluster(t, func(cfg *store.Config) {
			cert, err := ca.Renewed(pki.Request{Hosts: []string{cfg.Name}, Client: true, Validity: 30 * time.Second})
			require.NoError(t, err)
			cfg.TLS = &tls.Config{GetCertificate: cert.ForServer, GetClientCertificate: cert.ForClient, RootCAs: ca.Pool(), ClientCAs: ca.Pool()}
		}, "a", "b")
		time.Sleep(time.Minute)
		require.Zero(t, c.Member("a").Health(t.Context()))
	})
}

func TestTLSAlarmsOfAMemberThatServes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		configure := func(cfg *store.Config) { cfg.TLS = issueTLS(t, newCA(t), pki.Request{Hosts: []string{"web"}}) }
		health := storetest.NewCluster(t, configure, "a").Member("a").Health(t.Context())
		require.NoError(t, health.Err())
		require.Len(t, health.Alarms, 1)
		require.Contains(t, health.Alarms[0], "member's Name")
	})
}
