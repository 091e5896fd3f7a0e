package gateway

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"iter"
	"math/rand/v2"
	"slices"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

const (
	maxListings = 1024

	// One request renews a listing after refreshAfter, while the others keep using it. After listingLife none does.
	refreshAfter = time.Second
	listingLife  = 3 * time.Second

	// refreshAfterFailure replaces refreshAfter for a request that no listed unit has taken.
	refreshAfterFailure = 100 * time.Millisecond

	maxCandidates = 8 // of one listing, for one request
)

// listing has the units of a set that could serve a request a moment ago. It only suggests them: each is read again before it is used.
type listing struct {
	ready    []kind.Instance
	sleeping []kind.Instance // by rank, then by name, so that many requests wake one unit
	empty    *Error          // the response if neither has a unit
	at       time.Time
}

// serveSet searches again whenever the unit that the request waits for has failed or was overtaken.
func (g *Gateway) serveSet(e *exchange) error {
	ctx, cancel := context.WithDeadline(e.request.Context(), e.deadline)
	defer cancel()
	for {
		if err := g.searchSet(ctx, e); !errors.Is(err, errOutranked) || !e.undelivered(err) {
			return err
		}
	}
}

// searchSet tries the units of a set until one has received the request. If none has, the set may have others by now, as in a rollout.
func (g *Gateway) searchSet(ctx context.Context, e *exchange) error {
	s := &search{result: errEmptySet}
	if g.tryListing(ctx, e, s, refreshAfter) {
		return s.result
	}
	maxAge := refreshAfterFailure
	if s.outdated {
		maxAge = 0
	}
	g.tryListing(ctx, e, s, maxAge)
	return s.result
}

// search is the state of a request for a set.
type search struct {
	tried    []types.UID
	outdated bool // a listed unit no longer serves
	result   error
}

// tryListing makes attempts with the units of a listing, and reports whether the result is final.
func (g *Gateway) tryListing(ctx context.Context, e *exchange, s *search, maxAge time.Duration) (final bool) {
	l, err := g.listingOf(ctx, &e.target, maxAge)
	if err != nil {
		s.result = &failure{errUnrouted, err}
		return true
	}
	if len(s.tried) == 0 {
		s.result = cmp.Or(l.empty, errEmptySet)
	}
	seen := 0
	for candidate := range l.candidates(g.requests) {
		if slices.Contains(s.tried, candidate.GetUID()) {
			continue
		}
		if seen++; seen > maxCandidates {
			break
		}
		unit, err := g.units.Get(ctx, candidate.GetNamespace(), candidate.GetName(), client.Cached())
		if client.IgnoreNotFound(err) != nil {
			s.result = &failure{errUnrouted, err}
			return true
		}
		if err != nil || !g.serves(unit, e.target.Set) {
			s.outdated = true
			continue
		}
		s.tried = append(s.tried, unit.GetUID())
		s.result = g.serveUnit(e, unit)
		if s.result == nil || !e.undelivered(s.result) || errors.Is(s.result, errNoPort) || errors.Is(s.result, errOutranked) {
			return true
		}
	}
	return false
}

func (g *Gateway) listingOf(ctx context.Context, t *Target, maxAge time.Duration) (listing, error) {
	key := sha256.Sum256([]byte(t.Namespace + "/" + t.Set))
	l, known := g.sets.Get(key)
	if known && time.Since(l.at) < maxAge {
		return l, nil
	}
	if l.at = time.Now(); known {
		g.sets.Put(key, l, l.at.Add(listingLife))
	}
	selector, err := labels.ValidatedSelectorFromSet(labels.Set{agent.SetLabel: t.Set})
	if err != nil {
		return listing{empty: errNoSet}, nil //nolint:nilerr // no unit has such a label
	}
	page, err := g.units.List(ctx, client.InNamespace(t.Namespace), client.Labels(selector), client.Cached())
	if err != nil {
		return l, err
	}
	l.ready, l.sleeping, l.empty = nil, nil, errEmptySet
	if len(page.Items) == 0 {
		l.empty = g.responseWithoutUnits(ctx, t)
	}
	for _, unit := range page.Items {
		switch {
		case !g.serves(unit, t.Set):
		case g.status(unit).Available():
			l.ready = append(l.ready, unit)
		default:
			l.sleeping = append(l.sleeping, unit)
		}
	}
	slices.SortFunc(l.sleeping, func(a, b kind.Instance) int {
		return cmp.Or(cmp.Compare(g.rankOf(a, l.at), g.rankOf(b, l.at)), cmp.Compare(a.GetName(), b.GetName()))
	})
	g.sets.Put(key, l, l.at.Add(listingLife))
	return l, nil
}

// responseWithoutUnits tells a set that does not exist from one that has no units at the moment.
func (g *Gateway) responseWithoutUnits(ctx context.Context, t *Target) *Error {
	if g.cfg.Sets == nil {
		return errNoUnits
	}
	_, err := client.For(g.client, kind.Untyped(g.cfg.Sets)).Get(ctx, t.Namespace, t.Set, client.Cached())
	switch {
	case err == nil:
		return errEmptySet
	case apierrors.IsNotFound(err):
		return errNoSet
	}
	g.cfg.Logger.Warn("cannot look up a set", zap.String("namespace", t.Namespace), zap.String("set", t.Set), zap.Error(err))
	return errNoUnits
}

// candidates yields the ready units, and then the others. It begins with the less busy of two random ones, which also avoids a unit whose
// machine has gone silent, long before that counts as lost.
func (l *listing) candidates(requests *limit) iter.Seq[kind.Instance] {
	return func(yield func(kind.Instance) bool) {
		n := len(l.ready)
		first := rand.IntN(max(1, n))
		if n > 1 {
			other := (first + 1 + rand.IntN(n-1)) % n
			if requests.takenFor(l.ready[other].GetUID()) < requests.takenFor(l.ready[first].GetUID()) {
				first = other
			}
		}
		for _, part := range [][]kind.Instance{l.ready[first:], l.ready[:first], l.sleeping} {
			for _, unit := range part {
				if !yield(unit) {
					return
				}
			}
		}
	}
}

// serves reports whether a unit may get a request for a set. A claimed one belongs to its claimant.
func (g *Gateway) serves(unit kind.Instance, set string) bool {
	if l := unit.GetLabels(); l[agent.SetLabel] != set || l[agentapi.ClaimLabel] != "" || unit.GetDeletionTimestamp() != nil {
		return false
	}
	s := g.status(unit)
	starting := (s.Phase == agent.Bound || s.Phase == agent.Running) && !s.AgentLost && s.Keelson != nil && s.Keelson.SleepAfter != nil
	return s.Available() || starting && !agentapi.IsFailure(s.Reason) || s.Reason == agentapi.Waking || s.Reason == agentapi.Asleep
}

// stillUnclaimed reads a unit again after a dial, which may have waited for the same moment as a claim.
func (g *Gateway) stillUnclaimed(ctx context.Context, unit kind.Instance) bool {
	now, err := g.units.Get(ctx, unit.GetNamespace(), unit.GetName(), client.Cached())
	return err == nil && now.GetUID() == unit.GetUID() && now.GetLabels()[agentapi.ClaimLabel] == ""
}
