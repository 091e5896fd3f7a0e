package diagnosis

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	outageInterval = 2 * time.Second // between checks of the quorum

	// outageMemory is how long a member reports an outage that has ended. It is ample for the election of a member that keeps the problem
	// list.
	outageMemory = 10 * time.Minute
)

// outages records when this member has no quorum. Nothing can be stored then, so the member that runs the controllers collects the outages
// afterwards. It is safe for concurrent use.
type outages struct {
	mu    sync.Mutex
	began time.Time // of the current outage, which may be an election; zero with a quorum
	ended []problems.Outage
}

// Run records and logs the outages of this member, until ctx is canceled.
func (s *Service) Run(ctx context.Context) error {
	select {
	case <-s.cfg.Replicated:
	case <-ctx.Done():
		return nil
	}
	log := s.cfg.Logger.With(zap.String("cause", problems.NoQuorum))
	for logged := false; rungroup.Sleep(ctx, outageInterval); {
		began := s.outages.since()
		s.outages.observe(s.hasQuorum(), time.Now())
		switch lasts := s.outages.hasLasted(); {
		case lasts && !logged:
			log.Warn("a problem has begun", zap.String("problem", "this member has no quorum"), zap.Time("since", began))
			logged = true
		case !lasts && logged:
			log.Warn("a problem has ended", zap.Time("since", began), zap.Stringer("lasted", time.Since(began).Round(time.Second)))
			logged = false
		}
	}
	return nil
}

// hasQuorum is also false for a member that hears the leader, but cannot catch up.
func (s *Service) hasQuorum() bool {
	return s.cfg.Store.HasLeader() && s.cfg.Quorum().Err() == nil
}

func (o *outages) observe(hasQuorum bool, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ended = slices.DeleteFunc(o.ended, func(past problems.Outage) bool { return now.Sub(past.Ended) > outageMemory })
	switch {
	case !hasQuorum && o.began.IsZero():
		o.began = now
	case hasQuorum && !o.began.IsZero():
		if now.Sub(o.began) >= problems.ElectionTime+outageInterval {
			o.ended = append(o.ended, problems.Outage{Since: o.began, Ended: now})
		}
		o.began = time.Time{}
	}
}

// since returns when the current outage began, or zero.
func (o *outages) since() time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.began
}

// hasLasted reports whether there is an outage that is too long for an election.
func (o *outages) hasLasted() bool {
	began := o.since()
	return !began.IsZero() && time.Since(began) >= problems.ElectionTime
}

func (o *outages) recent() []problems.Outage {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.ended)
}
