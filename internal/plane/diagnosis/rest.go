package diagnosis

import (
	"context"
	"time"
)

// factsStableUntil implements problems.Config.StableUntil.
func (s *Service) factsStableUntil() time.Time {
	if s.hasSampledFacts() {
		return time.Time{}
	}
	until := time.Now().Add(time.Hour) // the clock may be set, and the application may replace a certificate
	if s.cfg.Credentials != nil {
		until = s.cfg.Credentials.NextDue(until)
	}
	return until
}

// hasSampledFacts reports whether the list of problems depends on something that changes without a write or an alert: a disk, other
// members, backups, the traffic of gateways, a scheduler's failures with units, or the store's own quota.
func (s *Service) hasSampledFacts() bool {
	status, err := s.cfg.Store.Status(context.Background()) // from memory
	if err != nil || status.Durable || status.QuotaBytes > 0 {
		return true
	}
	return s.cfg.HasUnits || status.Name != "" || s.cfg.Backups() != nil
}
