package diagnosis

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// handoverTime is how long a request waits for a member to begin running the controllers.
	handoverTime = 3 * time.Second

	// listTimeout bounds a survey, which reads every object.
	listTimeout = 5 * time.Second
)

// List returns the list of the member that runs the controllers. Without one, this member evaluates the state that it can see.
func (s *Service) List(ctx context.Context, q problems.Query) (adminapi.ProblemList, error) {
	var err error
	for deadline := time.Now().Add(handoverTime); ; {
		if s.hasQuorum() {
			var list adminapi.ProblemList
			if list, err = s.keptProblems(ctx, q); err == nil {
				return list, nil
			}
		}
		givesUp := errors.Is(err, membership.ErrNotServed) || s.outages.hasLasted() || time.Now().After(deadline)
		if givesUp || !rungroup.Sleep(ctx, 50*time.Millisecond) {
			break
		}
	}

	// A caller that is canceled must not interrupt a survey whose result other callers share.
	current := s.surveyed.get(ctx, q.Refresh, func() []adminapi.Problem { return s.judgeAlone(context.WithoutCancel(ctx), err) })
	return q.Select(slices.Clone(current), problems.Recent(s.cfg.Store)), ctx.Err()
}

// judgeAlone returns the problems that this member can see, when the list is unavailable for the given reason.
func (s *Service) judgeAlone(ctx context.Context, reason error) []adminapi.Problem {
	ctx, cancel := context.WithTimeout(ctx, 3*listTimeout)
	defer cancel()
	facts := s.ownFacts(ctx)
	switch {
	case !s.hasQuorum() || !problems.HasQuorum(facts.Members):
		return problems.WithoutQuorum(facts, s.outages.since(), s.outages.hasLasted())
	case errors.Is(reason, membership.ErrNotServed):
		return s.survey(ctx, facts)
	}
	return append([]adminapi.Problem{problems.Unreachable(reason)}, s.survey(ctx, facts)...)
}

func (s *Service) survey(ctx context.Context, facts problems.Facts) []adminapi.Problem {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	facts.Enrollments, _ = s.cfg.Enrollments.Held(ctx) // the store's problems are in the facts
	return problems.Survey(ctx, s.cfg.Client, s.cfg.Judged(), facts)
}

func (s *Service) keptProblems(ctx context.Context, q problems.Query) (adminapi.ProblemList, error) {
	list, err := s.cfg.Keeper().List(ctx, q)
	if !errors.Is(err, problems.ErrNotKept) {
		return list, err
	}
	err = s.peers.AskLeader(ctx, listPath, q, &list)
	return list, err
}

// OutOfTouch returns the problems of a member that may have missed revocations for lack of a quorum, and whether this is one. They reveal
// nothing about the cluster.
func (s *Service) OutOfTouch() ([]adminapi.Problem, bool) {
	if s.cfg.Quorum().Err() == nil {
		return nil, false
	}
	return problems.WithoutQuorum(problems.Facts{}, s.outages.since(), s.outages.hasLasted()), true
}
