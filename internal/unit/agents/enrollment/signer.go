package enrollment

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	certificatesv1 "k8s.io/api/certificates/v1"

	"github.com/keelson-dev/keelson/controller/certificate"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// Signers returns the signers of agents' certificates.
func (p *Registry) Signers() map[string]certificate.Signer {
	return map[string]certificate.Signer{
		agentapi.ClientSigner:  signer{p, certificatesv1.UsageClientAuth, nil},
		agentapi.ServingSigner: signer{p, certificatesv1.UsageServerAuth, []string{agentapi.ServerName}},
	}
}

type signer struct {
	registry *Registry
	usage    certificatesv1.KeyUsage
	names    []string
}

// Check implements certificate.Signer.
func (s signer) Check(req *x509.CertificateRequest, usages []certificatesv1.KeyUsage) error {
	id, ok := agentapi.Parse(req.Subject.CommonName, req.Subject.Organization)
	switch want := []certificatesv1.KeyUsage{certificatesv1.UsageDigitalSignature, s.usage}; {
	case !ok || len(req.Subject.Organization) != len(id.Groups()):
		return errors.New("the subject must be an agent, with its two groups and no other")
	case s.registry.Pools[id.Resource] == nil:
		return fmt.Errorf("%s is not a kind of agents in this control plane", id.Resource)
	case !slices.Equal(req.DNSNames, s.names) || len(req.IPAddresses)+len(req.EmailAddresses)+len(req.URIs) > 0:
		return fmt.Errorf("the subject alternative names must be %q", s.names)
	case !slices.Equal(usages, want):
		return fmt.Errorf("the usages must be %q", want)
	}
	return id.Validate()
}

// Review implements certificate.Signer. An agent gets certificates for itself. Enrollments decides on its first certificate.
func (s signer) Review(_ context.Context, spec *certificatesv1.CertificateSigningRequestSpec, req *x509.CertificateRequest,
) (denial string, _ error) {
	id, _ := agentapi.Parse(req.Subject.CommonName, req.Subject.Organization)
	if requester, _ := agentapi.Parse(spec.Username, spec.Groups); requester != id {
		return needsToken(spec.Username, id), nil
	}
	return "", nil
}

func needsToken(requester string, id agentapi.ID) string {
	return fmt.Sprintf("%s may not have this certificate of %s: joining takes an agent token for %s", requester, id.User(), id.Resource)
}
