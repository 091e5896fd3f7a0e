package membership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

const (
	// LearnerExpiry is how long a learner may fail to respond before it is removed. A learner that responds stays, however far behind it
	// is.
	LearnerExpiry = 5 * time.Minute
	// fullExpiry replaces LearnerExpiry while the cluster has its maximum number of members, because a join may be waiting.
	fullExpiry = 30 * time.Second

	expiryInterval = 5 * time.Second
)

// ExpireLearners removes the learners of abandoned joins while the store leads, until ctx is canceled. A new leader starts counting again.
func ExpireLearners(ctx context.Context, s *store.Store, log *zap.Logger) {
	for rungroup.Sleep(ctx, expiryInterval) {
		status, err := s.Status(ctx)
		if err != nil {
			continue // the store's failure is reported elsewhere
		}
		learner, found := expiredLearner(status.Members)
		if !found {
			continue
		}
		removing, cancel := context.WithTimeout(ctx, quorumWait)
		err = s.RemoveAbandonedLearner(removing, learner.Peer)
		cancel()
		log := log.With(zap.String("member", learner.Name), zap.String("address", learner.Addr), zap.Duration("silence", learner.Silence))
		if err != nil {
			log.Info("a silent learner was not removed", zap.Error(err))
		} else {
			log.Warn("removed a learner that does not respond; it can join again with a valid token")
		}
	}
}

// expiredLearner returns the learner that has been silent for longest, if that is too long. Only the leader's status reports silence.
func expiredLearner(members []store.MemberStatus) (learner store.MemberStatus, found bool) {
	for _, m := range members {
		if !m.Voter && m.Silence > learner.Silence {
			learner = m
		}
	}
	if len(members) >= store.MaxMembers {
		return learner, learner.Silence >= fullExpiry
	}
	return learner, learner.Silence >= LearnerExpiry
}

// rejection turns the store's reason for not adding a learner into a Refusal, unless a place is about to become free.
func rejection(ctx context.Context, s *store.Store, reason error) error {
	members, err := s.Probe(ctx)
	if err != nil {
		return err
	}
	if len(members) >= store.MaxMembers && slices.ContainsFunc(members, func(m store.MemberStatus) bool { return !m.Voter && !m.Known }) {
		return fmt.Errorf("%w; a learner that does not respond gives up its place after %s", reason, fullExpiry)
	}
	return Refusal(reason.Error())
}
