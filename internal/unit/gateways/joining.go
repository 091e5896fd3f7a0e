package gateways

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	certificatesv1 "k8s.io/api/certificates/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// needsCertificate reports whether a user is a gateway that has joined, or a token for one. A gateway with a kubeconfig is neither.
func needsCertificate(user authn.User) bool {
	_, joined := gatewayapi.NameOf(user.Name, user.Groups)
	return joined || user.In(gatewayapi.TokenGroup)
}

// Authorizer lets gateways and their tokens request certificates.
type Authorizer struct{}

// Authorize implements authz.Authorizer.
func (Authorizer) Authorize(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	onRequests := a.Group == certificatesv1.GroupName && a.Resource == "certificatesigningrequests" && a.Subresource == ""
	return authz.Decision{Allowed: onRequests && (a.Verb == "create" || a.Verb == "get") && needsCertificate(a.User)}, nil
}

// Rules implements authz.RuleLister, so that the lists of other users remain complete.
func (Authorizer) Rules(_ context.Context, user authn.User, _ string) (authz.Rules, error) {
	return authz.Rules{Incomplete: needsCertificate(user)}, nil
}

// Restrict returns why admission denies a write, or "". It restricts gateways and their tokens to their own signer.
func Restrict(r *admission.Request) string {
	csr, ok := r.Object.(*certificatesv1.CertificateSigningRequest)
	if ok && needsCertificate(r.User) && csr.Spec.SignerName != gatewayapi.Signer {
		return "gateways and their tokens may use only the signer " + gatewayapi.Signer + ": an agent or a node needs a token of its own"
	}
	return ""
}

// Signer is the certificate.Signer of gatewayapi.Signer.
type Signer struct{}

// Check implements certificate.Signer.
func (Signer) Check(req *x509.CertificateRequest, usages []certificatesv1.KeyUsage) error {
	name, ok := gatewayapi.NameOf(req.Subject.CommonName, req.Subject.Organization)
	switch want := []certificatesv1.KeyUsage{certificatesv1.UsageDigitalSignature, certificatesv1.UsageClientAuth}; {
	case !ok || len(req.Subject.Organization) != 1:
		return fmt.Errorf("the subject must be %sNAME, with the group %s and no other", gatewayapi.UserPrefix, wellknown.GatewayGroup)
	case len(req.DNSNames)+len(req.IPAddresses)+len(req.EmailAddresses)+len(req.URIs) > 0:
		return errors.New("a gateway's certificate has no subject alternative names")
	case !slices.Equal(usages, want):
		return fmt.Errorf("the usages must be %q", want)
	}
	return gatewayapi.ValidateName(name)
}

// Review implements certificate.Signer. A gateway gets certificates for itself, and a token gets one for any name.
func (Signer) Review(_ context.Context, spec *certificatesv1.CertificateSigningRequestSpec, req *x509.CertificateRequest) (string, error) {
	_, joined := gatewayapi.NameOf(spec.Username, spec.Groups)
	if (joined && spec.Username == req.Subject.CommonName) || slices.Contains(spec.Groups, gatewayapi.TokenGroup) {
		return "", nil
	}
	return fmt.Sprintf("%s may not have a certificate of %s: joining takes a token for gateways", spec.Username, req.Subject.CommonName), nil
}
