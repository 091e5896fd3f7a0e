package certificate

import (
	"crypto/x509"
	"encoding/pem"
	"time"

	certificatesv1 "k8s.io/api/certificates/v1"

	"github.com/keelson-dev/keelson/controller/internal/elapsed"
)

// How long requests are kept. Source: kube-controller-manager.
const (
	keepDone    = time.Hour      // after they were signed, denied or failed
	keepWaiting = 24 * time.Hour // after they were made, or approved, and nothing came of it
)

// step is what is to be done about a request.
type step int

const (
	wait step = iota // for somebody else, or until it is old
	approve
	sign
	remove
)

// next decides about a request. until is when it is to be looked at again if nothing happens before.
func next(r *certificatesv1.CertificateSigningRequest, now elapsed.Instant) (do step, until time.Time) {
	var approved, denied, failed *certificatesv1.CertificateSigningRequestCondition
	for i := range r.Status.Conditions {
		switch c := &r.Status.Conditions[i]; c.Type {
		case certificatesv1.CertificateApproved:
			approved = c
		case certificatesv1.CertificateDenied:
			denied = c
		case certificatesv1.CertificateFailed:
			failed = c
		}
	}
	issued := len(r.Status.Certificate) > 0
	switch {
	case denied != nil:
		until = now.Adjust(denied.LastUpdateTime.Time).Add(keepDone)
	case failed != nil:
		until = now.Adjust(failed.LastUpdateTime.Time).Add(keepDone)
	case issued && approved != nil:
		until = now.Adjust(approved.LastUpdateTime.Time).Add(keepDone)
		if end := endOf(r.Status.Certificate); !end.IsZero() && end.Before(until) {
			until = end
		}
	case approved != nil:
		do, until = sign, now.Adjust(approved.LastUpdateTime.Time).Add(keepWaiting)
	default:
		do, until = approve, now.Adjust(r.CreationTimestamp.Time).Add(keepWaiting)
	}
	if !now.Before(until) {
		return remove, until
	}
	return do, until
}

func endOf(certificate []byte) time.Time {
	if block, _ := pem.Decode(certificate); block != nil {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			return cert.NotAfter
		}
	}
	return time.Time{}
}

// validity is how long a certificate lasts: as long as was asked for, at most longest, and at least ten minutes.
func validity(r *certificatesv1.CertificateSigningRequest, longest time.Duration) time.Duration {
	if r.Spec.ExpirationSeconds == nil {
		return longest
	}
	return min(max(time.Duration(*r.Spec.ExpirationSeconds)*time.Second, 10*time.Minute), longest)
}
