package gateways

import (
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// These bound what gateways can make a member keep.
const (
	maxTroubles     = 1000
	maxTroubleBytes = 512 // of each text
)

// certificateTroubles holds the troubles that gateways have recently reported. The zero value is ready, and safe for concurrent use.
type certificateTroubles struct {
	mu   sync.Mutex
	last map[gatewayapi.CertificateTrouble]reportedTrouble // by the trouble without its Detail
}

type reportedTrouble struct {
	gatewayapi.CertificateTrouble
	at time.Time
}

func (c *certificateTroubles) add(user string, troubles []gatewayapi.CertificateTrouble, now time.Time) {
	cut := func(text string) string {
		return strings.Clone(strings.ToValidUTF8(text[:min(len(text), maxTroubleBytes)], ""))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil {
		c.last = map[gatewayapi.CertificateTrouble]reportedTrouble{}
	}
	troubles = troubles[:min(len(troubles), gatewayapi.MaxCertificateTroubles)]

	// A certificate is either due or invalid, so one state ends the other. A report may still have both, for two certificates of a host.
	ends := map[gatewayapi.CertificateState]gatewayapi.CertificateState{
		gatewayapi.CertificateInvalid: gatewayapi.CertificateDue,
		gatewayapi.CertificateDue:     gatewayapi.CertificateInvalid,
	}
	for _, t := range troubles {
		if ended, ok := ends[t.State]; ok {
			delete(c.last, gatewayapi.CertificateTrouble{User: user, Host: cut(t.Host), Name: cut(t.Name), State: ended})
		}
	}

	for _, t := range troubles {
		state := gatewayapi.CertificateState(cut(string(t.State)))
		key := gatewayapi.CertificateTrouble{User: user, Host: cut(t.Host), Name: cut(t.Name), State: state}
		if _, known := c.last[key]; known || len(c.last) < maxTroubles {
			reported := reportedTrouble{CertificateTrouble: key, at: now}
			reported.Detail = cut(t.Detail)
			c.last[key] = reported
		}
	}
}

// current also forgets the troubles that are no longer reported.
func (c *certificateTroubles) current(now time.Time) (all []gatewayapi.CertificateTrouble) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.last, func(_ gatewayapi.CertificateTrouble, t reportedTrouble) bool {
		return now.Sub(t.at) > gatewayapi.Timeout
	})
	for _, t := range c.last {
		all = append(all, t.CertificateTrouble)
	}
	return all
}
