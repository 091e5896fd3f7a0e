package builtin

import (
	"bytes"
	"context"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

type csr = certificatesv1.CertificateSigningRequest

const mastersGroup = "system:masters" // who may do anything

func certificateSigningRequests() behaviour[*csr] {
	return behaviour[*csr]{
		prepare: func(r, old *csr) {
			if old != nil {
				r.Spec = *old.Spec.DeepCopy() // what was asked for stays as it was asked for
			}
		},
		prepareStatus:  func(r, old *csr) { prepareRequestStatus(r, old) },
		name:           pathSegment,
		validate:       func(r, old *csr) field.ErrorList { return validateRequest(r, old, false, false) },
		validateStatus: func(r, old *csr) field.ErrorList { return validateRequest(r, old, false, true) },
		status:         true,
		generation:     kind.GenerationNever,
		parts: map[string]kind.Part{
			"approval": part(kind.MetadataAll, takeApproval, func(r, old *csr) field.ErrorList {
				return append(behaviour[*csr]{}.checkFinalizers(r), validateRequest(r, old, true, false)...)
			}),
		},
		fields: map[string]func(*csr) string{
			"spec.signerName": func(r *csr) string { return r.Spec.SignerName },
		},
		columns: []kind.Column{
			nameColumn(),
			ageColumn(),
			text("SignerName", "Who is asked to sign", func(r *csr) string { return orNone(r.Spec.SignerName) }),
			text("Requestor", "Who asks", func(r *csr) string { return r.Spec.Username }),
			text("RequestedDuration", "How long the certificate should be valid", func(r *csr) string {
				if r.Spec.ExpirationSeconds == nil {
					return none
				}
				return duration.HumanDuration(time.Duration(*r.Spec.ExpirationSeconds) * time.Second)
			}),
			text("Condition", "Whether it is approved and signed", requestState),
		},
	}
}

// Requester is the admission plugin that writes into a new certificate signing request who asks, and refuses those for client
// certificates of system:masters. The plugins after it see who asks, but cannot change it. Mutating webhooks and policies see what
// the client sent, as in kube-apiserver.
func Requester() admission.Plugin {
	const name = "CertificateRequester"
	return admission.Plugin{Name: name, Mutate: func(_ context.Context, r *admission.Request) error {
		req, ok := r.Object.(*csr)
		if !ok || r.Verb != client.Create || r.Subresource != "" {
			return nil
		}
		if r.Postpone() { // The requester is set now for the plugins that rely on it, and again after all of them.
			keepSentRequester(r)
			if r.Trace != nil { // The chain does not trace a call that postpones.
				defer r.Trace(name, true, nil)
			}
		}
		req.Spec.Username, req.Spec.UID, req.Spec.Groups, req.Spec.Extra = r.User.Name, r.User.UID, slices.Clone(r.User.Groups), nil
		for key, values := range r.User.Extra {
			if req.Spec.Extra == nil {
				req.Spec.Extra = make(map[string]certificatesv1.ExtraValue, len(r.User.Extra))
			}
			req.Spec.Extra[key] = slices.Clone(values)
		}
		return nil
	}, Validate: func(_ context.Context, r *admission.Request) error {
		req, ok := r.Object.(*csr)
		if !ok || r.Verb != client.Create || r.Subresource != "" || req.Spec.SignerName != certificatesv1.KubeAPIServerClientSignerName {
			return nil
		}
		// Whoever may approve requests could make masters otherwise.
		block, _ := pem.Decode(req.Spec.Request)
		if block == nil {
			return nil
		}
		if parsed, err := x509.ParseCertificateRequest(block.Bytes); err == nil && slices.Contains(parsed.Subject.Organization, mastersGroup) {
			return admission.Forbidden(r, fmt.Sprintf("use of %s signer with %s group is not allowed", certificatesv1.KubeAPIServerClientSignerName, mastersGroup))
		}
		return nil
	}}
}

// keepSentRequester makes r.AsSent return the requester that it returns now, whatever is written into r.Object later.
func keepSentRequester(r *admission.Request) {
	asSent := r.AsSent
	if asSent == nil {
		asSent = func() kind.Instance { return r.Kind.Copy(r.Object) }
	}
	sent := asSent().(*csr)
	r.AsSent = func() kind.Instance {
		out, spec := asSent().(*csr), sent.Spec.DeepCopy()
		out.Spec.Username, out.Spec.UID, out.Spec.Groups, out.Spec.Extra = spec.Username, spec.UID, spec.Groups, spec.Extra
		return out
	}
}

func anyName(string) []string { return nil }

// takeApproval lets the approval subresource write the conditions, with labels and annotations, and nothing else.
func takeApproval(into, from *csr) {
	before := into.DeepCopy()
	from = from.DeepCopy()
	into.Status.Conditions = from.Status.Conditions
	stampConditions(into, before)
}

// prepareRequestStatus lets a signer write everything but who approved or denied: those conditions stay as they were.
func prepareRequestStatus(r, old *csr) {
	for _, t := range []certificatesv1.RequestConditionType{certificatesv1.CertificateApproved, certificatesv1.CertificateDenied} {
		now, before := conditionsOf(r, t), conditionsOf(old, t)
		if len(now) != len(before) {
			continue // which validation reports
		}
		for i := range now {
			*now[i] = *before[i]
		}
	}
	stampConditions(r, old)
}

func stampConditions(r, old *csr) {
	at := metav1.Now().Rfc3339Copy()
	for i := range r.Status.Conditions {
		c := &r.Status.Conditions[i]
		if c.LastUpdateTime.IsZero() {
			c.LastUpdateTime = at
		}
		if !c.LastTransitionTime.IsZero() {
			continue
		}
		c.LastTransitionTime = at
		for _, b := range old.Status.Conditions {
			if b.Type == c.Type && b.Status == c.Status && !b.LastTransitionTime.IsZero() {
				c.LastTransitionTime = b.LastTransitionTime
				break
			}
		}
	}
}

func conditionsOf(r *csr, t certificatesv1.RequestConditionType) []*certificatesv1.CertificateSigningRequestCondition {
	var out []*certificatesv1.CertificateSigningRequestCondition
	for i := range r.Status.Conditions {
		if r.Status.Conditions[i].Type == t {
			out = append(out, &r.Status.Conditions[i])
		}
	}
	return out
}

// validateRequest checks a request; mayApprove and mayIssue say what the subresource may change.
func validateRequest(r, old *csr, mayApprove, mayIssue bool) field.ErrorList {
	at, s := field.NewPath("spec"), &r.Spec
	var errs field.ErrorList
	if old == nil {
		if err := signedRequest(s.Request); err != nil {
			errs = append(errs, field.Invalid(at.Child("request"), s.Request, err.Error()))
		}
		errs = append(errs, validateUsages(s.Usages, at.Child("usages"))...)
		if s.SignerName == "kubernetes.io/legacy-unknown" {
			errs = append(errs, field.Invalid(at.Child("signerName"), s.SignerName, "the legacy signerName is not allowed via this API version"))
		} else {
			errs = append(errs, signerName(s.SignerName, at.Child("signerName"))...)
		}
		if n := s.ExpirationSeconds; n != nil && *n < minTokenLifetime {
			errs = append(errs, field.Invalid(at.Child("expirationSeconds"), *n, "may not specify a duration less than 600 seconds (10 minutes)"))
		}
	}
	errs = append(errs, validateRequestConditions(r, field.NewPath("status", "conditions"))...)
	if err := certificates(r.Status.Certificate); err != nil {
		errs = append(errs, field.Invalid(field.NewPath("status", "certificate"), "<certificate data>", err.Error()))
	}
	if old != nil {
		errs = append(errs, validateRequestUpdate(r, old, mayApprove, mayIssue)...)
	}
	return errs
}

func validateRequestUpdate(r, old *csr, mayApprove, mayIssue bool) field.ErrorList {
	var errs field.ErrorList
	at := field.NewPath("status", "conditions")
	for _, t := range []certificatesv1.RequestConditionType{certificatesv1.CertificateApproved, certificatesv1.CertificateDenied, certificatesv1.CertificateFailed} {
		now, before := conditionsOf(r, t), conditionsOf(old, t)
		switch {
		case len(now) < len(before):
			errs = append(errs, field.Forbidden(at, fmt.Sprintf("updates may not remove a condition of type %q", t)))
		case mayApprove || t == certificatesv1.CertificateFailed:
		case len(now) > len(before):
			errs = append(errs, field.Forbidden(at, fmt.Sprintf("updates may not add a condition of type %q", t)))
		case !same(now, before):
			errs = append(errs, field.Forbidden(at, fmt.Sprintf("updates may not modify a condition of type %q", t)))
		}
	}
	if !bytes.Equal(r.Status.Certificate, old.Status.Certificate) {
		at := field.NewPath("status", "certificate")
		if !mayIssue {
			errs = append(errs, field.Forbidden(at, "updates may not set certificate content"))
		} else if len(old.Status.Certificate) > 0 {
			errs = append(errs, field.Forbidden(at, "updates may not modify existing certificate content"))
		}
	}
	return errs
}

func validateRequestConditions(r *csr, at *field.Path) field.ErrorList {
	var errs field.ErrorList
	types := make(seen[certificatesv1.RequestConditionType], len(r.Status.Conditions))
	for i, c := range r.Status.Conditions {
		here := at.Index(i)
		if c.Type == "" {
			errs = append(errs, field.Required(here.Child("type"), ""))
		}
		states := []corev1.ConditionStatus{corev1.ConditionFalse, corev1.ConditionTrue, corev1.ConditionUnknown}
		switch c.Type {
		case certificatesv1.CertificateApproved, certificatesv1.CertificateDenied, certificatesv1.CertificateFailed:
			states = states[1:2] // what happened does not unhappen
		}
		errs = append(errs, oneOf(c.Status, here.Child("status"), states...)...)
		errs = append(errs, types.add(c.Type, here.Child("type"))...)
	}
	if len(conditionsOf(r, certificatesv1.CertificateApproved)) > 0 && len(conditionsOf(r, certificatesv1.CertificateDenied)) > 0 {
		const approved, denied = `conditions[{"type": "Approved"}]`, `conditions[{"type": "Denied"}]`
		errs = append(errs, field.Invalid(at, "{"+approved+", "+denied+"}", "must specify at most one of: `"+approved+"`, `"+denied+"`"))
	}
	return errs
}

// usages are what a certificate may be for. Source: k8s.io/api, certificates/v1.
func usages() []certificatesv1.KeyUsage {
	return []certificatesv1.KeyUsage{
		certificatesv1.UsageAny, certificatesv1.UsageCertSign, certificatesv1.UsageClientAuth, certificatesv1.UsageCodeSigning,
		certificatesv1.UsageContentCommitment, certificatesv1.UsageCRLSign, certificatesv1.UsageDataEncipherment, certificatesv1.UsageDecipherOnly, certificatesv1.UsageDigitalSignature,
		certificatesv1.UsageEmailProtection, certificatesv1.UsageEncipherOnly, certificatesv1.UsageIPsecEndSystem, certificatesv1.UsageIPsecTunnel,
		certificatesv1.UsageIPsecUser, certificatesv1.UsageKeyAgreement, certificatesv1.UsageKeyEncipherment, certificatesv1.UsageMicrosoftSGC,
		certificatesv1.UsageNetscapeSGC, certificatesv1.UsageOCSPSigning, certificatesv1.UsageSMIME, certificatesv1.UsageServerAuth,
		certificatesv1.UsageSigning, certificatesv1.UsageTimestamping,
	}
}

func validateUsages(list []certificatesv1.KeyUsage, at *field.Path) field.ErrorList {
	if len(list) == 0 {
		return field.ErrorList{field.Required(at, "")}
	}
	var errs field.ErrorList
	twice := make(seen[certificatesv1.KeyUsage], len(list))
	for i, u := range list {
		errs = append(errs, supported(u, at.Index(i), usages()...)...)
		errs = append(errs, twice.add(u, at.Index(i))...)
	}
	return errs
}

// signerName wants a domain and a path: example.com/signer. Source: Kubernetes documentation, Certificate Signing Requests.
func signerName(name string, at *field.Path) field.ErrorList {
	if name == "" {
		return field.ErrorList{field.Required(at, "")}
	}
	domain, path, ok := strings.Cut(name, "/")
	if !ok || strings.Contains(path, "/") {
		return field.ErrorList{field.Invalid(at, name, "must be a fully qualified domain and path of the form 'example.com/signer-name'")}
	}
	const longest = validation.DNS1123SubdomainMaxLength
	var errs field.ErrorList
	if len(domain) > longest {
		errs = append(errs, field.TooLong(at, "", longest))
	}
	errs = append(errs, signerLabels(domain, at, dnsLabel)...)
	if !strings.Contains(domain, ".") {
		errs = append(errs, field.Invalid(at, domain, "should be a domain with at least two segments separated by dots"))
	}
	errs = append(errs, signerLabels(path, at, dnsSubdomain)...)
	if most := longest + 1 + longest + 1 + validation.DNS1123LabelMaxLength; len(name) > most {
		errs = append(errs, field.TooLong(at, "", most))
	}
	return errs
}

// signerLabels checks a part of a signer's name, up to the first label that is wrong.
func signerLabels(part string, at *field.Path, rule nameRule) field.ErrorList {
	for label := range strings.SplitSeq(part, ".") {
		var errs field.ErrorList
		for _, msg := range rule(label) {
			errs = append(errs, field.Invalid(at, part, fmt.Sprintf("validating label %q: %s", label, msg)))
		}
		if len(errs) > 0 {
			return errs
		}
	}
	return nil
}

// kubernetesSigner says whether a signer is Kubernetes' own.
func kubernetesSigner(name string) bool {
	domain, _, _ := strings.Cut(name, "/")
	return domain == "kubernetes.io" || strings.HasSuffix(domain, ".kubernetes.io")
}

// maxRSABits is OpenSSL's limit. The time to check a signature grows with the square of the key's length.
const maxRSABits = 16384

func signedRequest(data []byte) error {
	block, _ := pem.Decode(data)
	if block == nil || block.Type != "CERTIFICATE REQUEST" {
		return errors.New("PEM block type must be CERTIFICATE REQUEST")
	}
	parsed, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil {
		return err
	}
	if key, ok := parsed.PublicKey.(*rsa.PublicKey); ok && key.N.BitLen() > maxRSABits {
		return fmt.Errorf("the RSA key has %d bits, must have at most %d", key.N.BitLen(), maxRSABits)
	}
	return parsed.CheckSignature()
}

// certificates checks PEM data that may be empty.
func certificates(data []byte) error {
	if len(data) == 0 {
		return nil
	}
	blocks := 0
	for rest := data; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		blocks++
		if block.Type != "CERTIFICATE" {
			return fmt.Errorf("only CERTIFICATE PEM blocks are allowed, found %q", block.Type)
		}
		if len(block.Headers) > 0 {
			return errors.New("no PEM block headers are permitted")
		}
		list, err := x509.ParseCertificates(block.Bytes)
		if err != nil {
			return err
		}
		if len(list) == 0 {
			return errors.New("found CERTIFICATE PEM block containing 0 certificates")
		}
	}
	if blocks == 0 {
		return errors.New("must contain at least one CERTIFICATE PEM block")
	}
	return nil
}

func requestState(r *csr) string {
	state := "Pending"
	if len(conditionsOf(r, certificatesv1.CertificateDenied)) > 0 {
		state = "Denied"
	} else if len(conditionsOf(r, certificatesv1.CertificateApproved)) > 0 {
		state = "Approved"
	}
	if len(conditionsOf(r, certificatesv1.CertificateFailed)) > 0 {
		state += ",Failed"
	}
	if len(r.Status.Certificate) > 0 {
		state += ",Issued"
	}
	return state
}

func clusterTrustBundles() behaviour[*certificatesv1.ClusterTrustBundle] {
	return behaviour[*certificatesv1.ClusterTrustBundle]{
		name:     anyName, // depends on the signer
		validate: validateTrustBundle,
		fields: map[string]func(*certificatesv1.ClusterTrustBundle) string{
			"spec.signerName": func(b *certificatesv1.ClusterTrustBundle) string { return b.Spec.SignerName },
		},
		columns: []kind.Column{
			nameColumn(),
			text("SignerName", "Whose certificates it verifies", func(b *certificatesv1.ClusterTrustBundle) string { return orNone(b.Spec.SignerName) }),
		},
	}
}

func validateTrustBundle(b, old *certificatesv1.ClusterTrustBundle) field.ErrorList {
	at := field.NewPath("spec")
	var errs field.ErrorList
	signer := b.Spec.SignerName
	prefix := strings.ReplaceAll(signer, "/", ":") + ":"
	for key, name := range sorted(map[string]string{"generateName": b.GenerateName, "name": b.Name}) {
		switch here := field.NewPath("metadata", key); {
		case name == "":
		case signer != "" && !strings.HasPrefix(name, prefix):
			errs = append(errs, field.Invalid(here, name, fmt.Sprintf("ClusterTrustBundle for signerName %s must be named with prefix %s", signer, prefix)))
		case signer == "" && strings.Contains(name, ":"):
			errs = append(errs, field.Invalid(here, name, "ClusterTrustBundle without signer name must not have \":\" in its name"))
		default:
			for _, msg := range apivalidation.NameIsDNSSubdomain(strings.TrimPrefix(name, prefix), key == "generateName") {
				errs = append(errs, field.Invalid(here, name, msg))
			}
		}
	}
	if signer != "" {
		errs = append(errs, signerName(signer, at.Child("signerName"))...)
	}
	if old == nil || old.Spec.TrustBundle != b.Spec.TrustBundle {
		errs = append(errs, validateTrustAnchors(b.Spec.TrustBundle, at.Child("trustBundle"))...)
	}
	if old != nil {
		errs = append(errs, immutable(signer, old.Spec.SignerName, at.Child("signerName"))...)
	}
	return errs
}

// validateTrustAnchors requires one or more distinct CA certificates in PEM.
func validateTrustAnchors(bundle string, at *field.Path) (errs field.ErrorList) {
	const maxBytes = 1 << 20
	if len(bundle) > maxBytes {
		return field.ErrorList{field.TooLong(at, "", maxBytes)}
	}
	report := func(format string, args ...any) {
		errs = append(errs, field.Invalid(at, "<value omitted>", fmt.Sprintf(format, args...)))
	}
	indexes, i := map[string][]int{}, 0
	for block, rest := pem.Decode([]byte(bundle)); block != nil; block, rest = pem.Decode(rest) {
		switch c, err := x509.ParseCertificate(block.Bytes); {
		case block.Type != "CERTIFICATE":
			report("entry %d has bad block type: %s", i, block.Type)
		case len(block.Headers) > 0:
			report("entry %d has PEM block headers", i)
		case err != nil:
			report("entry %d does not parse as X.509", i)
		case !c.IsCA:
			report("entry %d does not have the CA bit set", i)
		}
		indexes[string(block.Bytes)] = append(indexes[string(block.Bytes)], i)
		i++
	}
	if len(errs) > 0 {
		return errs
	}
	if i == 0 {
		report("at least one trust anchor must be provided")
	}
	for _, same := range sorted(indexes) {
		if len(same) > 1 {
			report("duplicate trust anchor (indices %v)", same)
		}
	}
	return errs
}
