package clusterpki

import (
	"context"
	"crypto/x509"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

// gatewaysPrefix is holdersPrefix for the users in the group of gateways, whether they have joined or have a kubeconfig. They can be read
// without the machines, of which there may be thousands.
const gatewaysPrefix = "/keelson/gateway-holders/"

const (
	// gatewayRetention is how long a gateway is remembered after its certificate has expired, or was last rejected as expired.
	gatewayRetention = time.Hour

	// rejectionInterval is the minimum time between writes for a gateway that keeps using an expired certificate.
	rejectionInterval = 10 * time.Minute
)

// GatewayCertificate is the newest certificate that a gateway was seen with.
type GatewayCertificate struct {
	User     string
	Expires  time.Time
	Due      bool // it should have been replaced by now
	Rejected bool // the gateway has used it after it expired
}

func isGateway(leaf *x509.Certificate) bool {
	return slices.Contains(leaf.Subject.Organization, wellknown.GatewayGroup)
}

// GatewayCertificates returns the gateway certificates that are not revoked, sorted by user. It needs no quorum.
func (c *Credentials) GatewayCertificates(ctx context.Context) (all []GatewayCertificate, _ error) {
	s, stored := c.state.Load(), holdersAt(gatewaysPrefix)
	stored.Serializable = true
	res, err := c.cfg.Store.Range(ctx, stored)
	for _, kv := range res.KVs {
		user, h := strings.TrimPrefix(string(kv.Key), gatewaysPrefix), parseHolder(kv)
		if h.Generation != s.revoked[user].generation {
			continue
		}
		e := expiryOf(user, &x509.Certificate{NotBefore: time.Unix(h.From, 0), NotAfter: time.Unix(h.Until, 0)})
		left := time.Until(e.at)
		rejected := h.Rejected != 0 && left < 0 // a member whose clock was ahead may have rejected a valid one
		all = append(all, GatewayCertificate{User: user, Expires: e.at.UTC(), Due: left <= e.notice, Rejected: rejected})
	}
	return all, err
}

// WaitingGateways is Waiting for gateways.
func (c *Credentials) WaitingGateways(ctx context.Context) ([]string, error) {
	return c.waiting(ctx, gatewaysPrefix, nil)
}
