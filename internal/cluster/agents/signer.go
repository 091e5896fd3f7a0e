package agents

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	certificatesv1 "k8s.io/api/certificates/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/controller/certificate"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// Signers returns the signers of agents' certificates.
func (p *Pools) Signers() map[string]certificate.Signer {
	return map[string]certificate.Signer{
		agentapi.ClientSigner:  signer{p, certificatesv1.UsageClientAuth, nil},
		agentapi.ServingSigner: signer{p, certificatesv1.UsageServerAuth, []string{agentapi.ServerName}},
	}
}

type signer struct {
	pools *Pools
	usage certificatesv1.KeyUsage
	names []string
}

// Check implements certificate.Signer.
func (s signer) Check(req *x509.CertificateRequest, usages []certificatesv1.KeyUsage) error {
	id, ok := agentapi.Parse(req.Subject.CommonName, req.Subject.Organization)
	switch want := []certificatesv1.KeyUsage{certificatesv1.UsageDigitalSignature, s.usage}; {
	case !ok || len(req.Subject.Organization) != len(id.Groups()):
		return errors.New("the subject must be an agent, with its two groups and no other")
	case s.pools.of(id.Resource) == nil:
		return fmt.Errorf("%s is not a kind of agents in this control plane", id.Resource)
	case !slices.Equal(req.DNSNames, s.names) || len(req.IPAddresses)+len(req.EmailAddresses)+len(req.URIs) > 0:
		return fmt.Errorf("the subject alternative names must be %q", s.names)
	case !slices.Equal(usages, want):
		return fmt.Errorf("the usages must be %q", want)
	}
	return id.Validate()
}

// Review implements certificate.Signer. An agent gets certificates for itself, and a token gets a client certificate for
// a free name.
func (s signer) Review(ctx context.Context, spec *certificatesv1.CertificateSigningRequestSpec, req *x509.CertificateRequest) (string, error) {
	id, _ := agentapi.Parse(req.Subject.CommonName, req.Subject.Organization)
	requester, _ := agentapi.Parse(spec.Username, spec.Groups)
	switch {
	case requester == id:
		return "", nil
	case s.usage != certificatesv1.UsageClientAuth || !slices.Contains(spec.Groups, agentapi.TokenGroup(id.Resource)):
		return fmt.Sprintf("%s may not have this certificate of %s: joining takes an agent token for %s", spec.Username, id.User(), id.Resource), nil
	case id.Instance != agentapi.InstanceOf(req.PublicKey):
		return "the instance must be the hash of the request's key", nil
	}
	return s.pools.claim(ctx, id)
}

// claim gives a name to a joining agent, unless another holds it. Of concurrent claims one wins.
func (p *Pools) claim(ctx context.Context, id agentapi.ID) (denial string, err error) {
	spec := coordinationv1.LeaseSpec{HolderIdentity: &id.Instance, AcquireTime: new(metav1.NowMicro())}
	lease, err := p.leases().Get(ctx, agentapi.LeaseNamespace, id.Lease())
	switch {
	case apierrors.IsNotFound(err):
		_, err = p.leases().Create(ctx, &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: agentapi.LeaseNamespace, Name: id.Lease()}, Spec: spec})
	case err != nil, holder(lease) == id.Instance:
	case held(lease):
		denial = fmt.Sprintf("the name %s belongs to a live agent: choose another name, use that agent's DataDir, or stop it and wait %s", id.Name, p.of(id.Resource).Timeout)
	default:
		lease = lease.DeepCopy()
		lease.Spec, lease.Annotations = spec, nil
		_, err = p.leases().Update(ctx, lease)
	}
	return denial, err
}
