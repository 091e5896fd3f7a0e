package gatewayapi

// MaxCertificateTroubles limits the troubles in one Report. The worst come first.
const MaxCertificateTroubles = 10

// CertificateState is what is wrong with an HTTPS certificate. One certificate can have several states at once.
type CertificateState string

// The states.
const (
	CertificateInvalid CertificateState = "Invalid" // it has expired, or is not valid yet
	CertificateDue     CertificateState = "Due"     // it should have been renewed by now
	CertificateFailing CertificateState = "Failing" // it or its replacement cannot be obtained, or it does not cover the domain
)

// CertificateTrouble is a trouble with a gateway's HTTPS certificate. The gateway repeats it every ReportInterval while it lasts, and the
// control plane forgets it after Timeout. So a healthy gateway sends nothing.
type CertificateTrouble struct {
	User   string           `json:"-"`    // set by the control plane
	Host   string           `json:"host"` // the gateway's machine, since several can share a user
	Name   string           `json:"name"` // the certificate's file, or "for HOST"
	State  CertificateState `json:"state"`
	Detail string           `json:"detail"` // the predicate of a sentence about the certificate
}
