package builtin

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/mail"
	"slices"
	"strings"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Limits of a PodCertificateRequest, in bytes.
const (
	maxUID              = 128
	maxStubRequest      = 10 << 10
	maxCertificateChain = 100 << 10
)

func podCertificateRequests() behaviour[*certificatesv1.PodCertificateRequest] {
	type request = certificatesv1.PodCertificateRequest
	return behaviour[*request]{
		defaults:       func(r *request) { setPtr(&r.Spec.MaxExpirationSeconds, 24*60*60) },
		validate:       validatePodRequest,
		validateStatus: validatePodRequestStatus,
		status:         true,
		generation:     kind.GenerationNever,
		fields: map[string]func(*request) string{
			"spec.signerName": func(r *request) string { return r.Spec.SignerName },
			"spec.podName":    func(r *request) string { return r.Spec.PodName },
			"spec.nodeName":   func(r *request) string { return string(r.Spec.NodeName) },
		},
		columns: []kind.Column{
			nameColumn(),
			text("PodName", "The pod that gets the certificate", func(r *request) string { return r.Spec.PodName }),
			text("ServiceAccountName", "Its service account", func(r *request) string { return r.Spec.ServiceAccountName }),
			text("NodeName", "Where it runs", func(r *request) string { return string(r.Spec.NodeName) }),
			text("SignerName", "Who is asked to sign", func(r *request) string { return r.Spec.SignerName }),
			text("State", "Whether it was signed", func(r *request) string {
				state := "Pending"
				for _, c := range r.Status.Conditions {
					switch c.Type {
					case certificatesv1.PodCertificateRequestConditionTypeIssued, certificatesv1.PodCertificateRequestConditionTypeDenied,
						certificatesv1.PodCertificateRequestConditionTypeFailed:
						state = c.Type
					}
				}
				return state
			}),
			column("UnverifiedUserAnnotations", "What the pod tells the signer", func(r *request, _ time.Time) any {
				return labels.FormatLabels(r.Spec.UnverifiedUserAnnotations)
			}),
		},
	}
}

func validatePodRequest(r, old *certificatesv1.PodCertificateRequest) field.ErrorList {
	at, s := field.NewPath("spec"), &r.Spec
	if old != nil {
		return immutable(r.Spec, old.Spec, at)
	}
	errs := signerName(s.SignerName, at.Child("signerName"))
	for key := range sorted(s.UnverifiedUserAnnotations) {
		errs = append(errs, validation.IsDomainPrefixedKey(at.Child("unverifiedUserAnnotations"), strings.ToLower(key))...)
	}
	if apivalidation.ValidateAnnotationsSize(s.UnverifiedUserAnnotations) != nil {
		errs = append(errs, field.TooLong(at.Child("unverifiedUserAnnotations"), "", apivalidation.TotalAnnotationSizeLimitB))
	}
	for _, ref := range [][3]string{
		{"pod", s.PodName, string(s.PodUID)}, {"serviceAccount", s.ServiceAccountName, string(s.ServiceAccountUID)}, {"node", string(s.NodeName), string(s.NodeUID)},
	} {
		errs = append(errs, checkName(ref[1], at.Child(ref[0]+"Name"), dnsSubdomain)...)
		if uid := ref[2]; uid == "" {
			errs = append(errs, field.Invalid(at.Child(ref[0]+"UID"), uid, "must not be empty"))
		} else if len(uid) > maxUID {
			errs = append(errs, field.TooLong(at.Child(ref[0]+"UID"), uid, maxUID))
		}
	}
	const shortest = 60 * 60
	longest := int32(91 * 24 * 60 * 60)
	if kubernetesSigner(s.SignerName) {
		longest = 24 * 60 * 60
	}
	if n := s.MaxExpirationSeconds; n == nil {
		errs = append(errs, field.Required(at.Child("maxExpirationSeconds"), "must be set"))
	} else if *n < shortest || *n > longest {
		errs = append(errs, field.Invalid(at.Child("maxExpirationSeconds"), *n, fmt.Sprintf("must be in the range [%d, %d]", shortest, longest)))
	}
	if err := validateStubRequest(s.StubPKCS10Request, at); err != nil {
		errs = append(errs, err)
	}
	return errs
}

func validateStubRequest(der []byte, spec *field.Path) *field.Error {
	at := spec.Child("stubPKCS10Request")
	if len(der) == 0 {
		return field.Invalid(spec, field.OmitValueType{}, "exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be set")
	}
	if len(der) > maxStubRequest {
		return field.TooLong(at, "", maxStubRequest)
	}
	request, err := x509.ParseCertificateRequest(der)
	if err != nil {
		return field.Invalid(at, field.OmitValueType{}, "must be a valid PKCS#10 CSR")
	}
	switch key := request.PublicKey.(type) {
	case ed25519.PublicKey:
	case *ecdsa.PublicKey:
		if name := key.Params().Name; !slices.Contains([]string{"P-256", "P-384", "P-521"}, name) {
			return field.Invalid(at, "curve "+name, "elliptic public keys must use curve P256, P384, or P521")
		}
	case *rsa.PublicKey:
		if bits := key.Size() * 8; bits != 3072 && bits != 4096 {
			return field.Invalid(at, fmt.Sprintf("%d-bit modulus", bits), "RSA keys must have modulus size 3072 or 4096")
		}
	default:
		return field.Invalid(at, field.OmitValueType{}, "unknown public key type; supported types are Ed25519, ECDSA, and RSA")
	}
	if request.CheckSignature() != nil {
		return field.Invalid(at, field.OmitValueType{}, "invalid signature")
	}
	return nil
}

// validatePodRequestStatus allows one change: the signer issues, denies or fails the request.
func validatePodRequestStatus(r, old *certificatesv1.PodCertificateRequest) field.ErrorList {
	at := field.NewPath("status")
	outcomes := []string{
		certificatesv1.PodCertificateRequestConditionTypeIssued, certificatesv1.PodCertificateRequestConditionTypeDenied, certificatesv1.PodCertificateRequestConditionTypeFailed,
	}
	var errs field.ErrorList
	outcome := ""
	for i, c := range r.Status.Conditions {
		here := at.Child("conditions", fmt.Sprintf("[%d]", i))
		if errs = append(errs, supported(c.Type, here.Child("type"), outcomes...)...); !slices.Contains(outcomes, c.Type) {
			continue
		}
		if outcome != "" {
			errs = append(errs, field.Invalid(here.Child("type"), c.Type, `There may be at most one condition with type "Issued", "Denied", or "Failed"`))
		}
		errs, outcome = append(errs, supported(c.Status, here.Child("status"), metav1.ConditionTrue)...), c.Type
	}
	if errs = append(errs, metav1validation.ValidateConditions(r.Status.Conditions, at.Child("conditions"))...); len(errs) > 0 {
		return errs
	}
	want, why := old.Status, `status is immutable unless transitioning to "Issued", "Denied", or "Failed"`
	switch {
	case slices.ContainsFunc(outcomes, func(t string) bool { return meta.IsStatusConditionTrue(old.Status.Conditions, t) }):
		why = "immutable after PodCertificateRequest is issued, denied, or failed"
	case outcome == certificatesv1.PodCertificateRequestConditionTypeIssued:
		return validateIssued(r, at)
	case outcome != "":
		want = certificatesv1.PodCertificateRequestStatus{Conditions: r.Status.Conditions}
		why = "non-condition status fields must be empty when denying or failing the PodCertificateRequest"
	}
	if same(r.Status, want) {
		return nil
	}
	return field.ErrorList{field.Invalid(at, field.OmitValueType{}, why)}
}

// parseChain returns the first certificate of a PEM chain if it is valid, and the first problem of the chain.
func parseChain(chain string) (leaf *x509.Certificate, problem string) {
	for block, rest := pem.Decode([]byte(chain)); block != nil; block, rest = pem.Decode(rest) {
		c, err := x509.ParseCertificate(block.Bytes)
		switch {
		case block.Type != "CERTIFICATE":
			return leaf, "issued certificate chain must consist entirely of CERTIFICATE PEM blocks"
		case err != nil && leaf == nil:
			return nil, "leaf certificate does not parse as valid X.509"
		case err != nil:
			return leaf, "intermediate certificate does not parse as valid X.509"
		}
		leaf = cmp.Or(leaf, c)
	}
	if leaf == nil {
		return nil, "issued certificate chain must contain at least one certificate"
	}
	return leaf, ""
}

func validateIssued(r *certificatesv1.PodCertificateRequest, at *field.Path) (errs field.ErrorList) {
	s, chain := &r.Status, at.Child("certificateChain")
	if len(s.CertificateChain) > maxCertificateChain {
		return field.ErrorList{field.TooLong(chain, "", maxCertificateChain)}
	}
	leaf, problem := parseChain(s.CertificateChain)
	if leaf == nil {
		return field.ErrorList{field.Invalid(chain, s.CertificateChain, problem)}
	}
	for _, name := range leaf.DNSNames {
		if name == "" {
			errs = append(errs, field.Invalid(chain, name, "leaf certificate should not contain empty DNSName"))
		}
		if strings.Contains(name, "..") {
			errs = append(errs, field.Invalid(chain, name, "leaf certificate's DNSName should not contain '..'"))
		}
		if strings.Trim(name, ".") != name {
			errs = append(errs, field.Invalid(chain, name, "leaf certificate's DNSName should not start or end with '.'"))
		}
	}
	for _, address := range leaf.EmailAddresses {
		if _, err := mail.ParseAddress(address); err != nil {
			errs = append(errs, field.Invalid(chain, address, "leaf certificate should not contain invalid EmailAddress"))
		}
	}
	if request, err := x509.ParseCertificateRequest(r.Spec.StubPKCS10Request); err != nil || !bytes.Equal(request.RawSubjectPublicKeyInfo, leaf.RawSubjectPublicKeyInfo) {
		return append(errs, field.Invalid(chain, s.CertificateChain, "leaf certificate was not issued to the requested public key"))
	}
	for name, t := range sorted(map[string]*metav1.Time{"notBefore": s.NotBefore, "notAfter": s.NotAfter}) {
		if t == nil {
			errs = append(errs, field.Required(at.Child(name), "must be present and consistent with the issued certificate"))
		}
	}
	if s.BeginRefreshAt == nil {
		errs = append(errs, field.Required(at.Child("beginRefreshAt"), "must be present and in the range [notbefore+10min, notafter-10min]"))
	}
	if len(errs) > 0 {
		return errs
	}
	if err := validateLifetime(s, leaf, deref(r.Spec.MaxExpirationSeconds), at); err != nil {
		return field.ErrorList{err}
	}
	if problem != "" {
		return field.ErrorList{field.Invalid(chain, s.CertificateChain, problem)}
	}
	return nil
}

func validateLifetime(s *certificatesv1.PodCertificateRequestStatus, leaf *x509.Certificate, maxSeconds int32, at *field.Path) *field.Error {
	switch lifetime := leaf.NotAfter.Sub(leaf.NotBefore); {
	case !s.NotBefore.Time.Equal(leaf.NotBefore):
		return field.Invalid(at.Child("notBefore"), s.NotBefore.Time, "must be set to the NotBefore time encoded in the leaf certificate")
	case time.Since(leaf.NotBefore).Abs() >= 5*time.Minute:
		return field.Invalid(at.Child("notBefore"), s.NotBefore.Time, "must be set to within 5 minutes of kube-apiserver's current time")
	case !s.NotAfter.Time.Equal(leaf.NotAfter):
		return field.Invalid(at.Child("notAfter"), s.NotAfter.Time, "must be set to the NotAfter time encoded in the leaf certificate")
	case lifetime < time.Hour:
		return field.Invalid(at.Child("certificateChain"), lifetime, "leaf certificate lifetime must be >= 1 hour")
	case lifetime > time.Duration(maxSeconds)*time.Second:
		return field.Invalid(at.Child("certificateChain"), lifetime, fmt.Sprintf("leaf certificate lifetime must be <= spec.maxExpirationSeconds (%d)", maxSeconds))
	case s.BeginRefreshAt.Sub(leaf.NotBefore) < 10*time.Minute:
		return field.Invalid(at.Child("beginRefreshAt"), s.BeginRefreshAt.Time, "must be at least 10 minutes after status.notBefore")
	case leaf.NotAfter.Sub(s.BeginRefreshAt.Time) < 10*time.Minute:
		return field.Invalid(at.Child("beginRefreshAt"), s.BeginRefreshAt.Time, "must be at least 10 minutes before status.notAfter")
	}
	return nil
}
