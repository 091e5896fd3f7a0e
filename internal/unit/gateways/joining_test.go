package gateways

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	certificatesv1 "k8s.io/api/certificates/v1"

	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

const edge = gatewayapi.UserPrefix + "edge"

func request(user string, groups ...string) *x509.CertificateRequest {
	return &x509.CertificateRequest{Subject: pkix.Name{CommonName: user, Organization: groups}}
}

func TestTheSignerIssuesOnlyCertificatesOfGateways(t *testing.T) {
	usages := []certificatesv1.KeyUsage{certificatesv1.UsageDigitalSignature, certificatesv1.UsageClientAuth}
	valid, named := request(edge, wellknown.GatewayGroup), request(edge, wellknown.GatewayGroup)
	named.DNSNames = []string{"kubernetes"}
	require.NoError(t, Signer{}.Check(valid, usages))
	require.Error(t, Signer{}.Check(valid, append(usages, certificatesv1.UsageServerAuth)))
	for what, req := range map[string]*x509.CertificateRequest{
		"another group": request(edge, wellknown.GatewayGroup, "system:masters"),
		"another user":  request("keelson-admin", wellknown.GatewayGroup),
		"no name":       request(gatewayapi.UserPrefix, wellknown.GatewayGroup),
		"a long name":   request(gatewayapi.UserPrefix+strings.Repeat("a", 246), wellknown.GatewayGroup),
		"a DNS name":    named,
	} {
		require.Error(t, Signer{}.Check(req, usages), what)
	}
}

func TestOnlyAGatewayAndATokenForGatewaysGetItsCertificate(t *testing.T) {
	for _, c := range []struct {
		user, group string
		approved    bool
	}{
		{user: edge, group: wellknown.GatewayGroup, approved: true},
		{user: "system:bootstrap:abcdef", group: gatewayapi.TokenGroup, approved: true},
		{user: "system:bootstrap:abcdef", group: "system:bootstrappers:kubeadm:default-node-token"},
		{user: "system:bootstrap:abcdef", group: "system:bootstrappers:agents:gateways"},
		{user: gatewayapi.UserPrefix + "other", group: wellknown.GatewayGroup},
		{user: "gateway", group: wellknown.GatewayGroup},
		{user: edge, group: "developers"},
	} {
		spec := &certificatesv1.CertificateSigningRequestSpec{Username: c.user, Groups: []string{c.group}}
		denial, err := Signer{}.Review(t.Context(), spec, request(edge, wellknown.GatewayGroup))
		require.NoError(t, err)
		require.Equal(t, c.approved, denial == "", "%+v: %s", c, denial)
	}
}
