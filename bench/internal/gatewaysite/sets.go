package gatewaysite

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/bench/internal/measure"
)

const (
	// sparsePace leaves each of 200 sets without a request for longer than the gateway keeps a connection.
	sparsePace = time.Second / 100

	sparsePrefix = "sparse-"
)

// GrowSets raises the number of sets from have to want, and waits until they are ready. Each has one unit that stays awake.
func (s *Site) GrowSets(ctx context.Context, have, want int) error {
	_, err := measure.Each(ctx, 8, want-have, func(ctx context.Context, _, i int) error {
		set := appSets.New()
		set.Namespace, set.Name = "default", sparsePrefix+strconv.Itoa(have+i)
		_, err := s.sets.Create(ctx, set)
		return err
	})
	if err != nil {
		return err
	}

	unready := func(set *agent.Set[appSpec]) bool { return set.Status.ReadyReplicas == 0 }
	for ; ; time.Sleep(200 * time.Millisecond) {
		if page, err := s.sets.List(ctx); err != nil || !slices.ContainsFunc(page.Items, unready) {
			return err
		}
	}
}

// RequestSparsely sends n requests at 100 a second, to each of so many sets in turn. It begins with the set first.
func (s *Site) RequestSparsely(ctx context.Context, sets, first, n int) error {
	began := time.Now()
	_, err := measure.Each(ctx, wakeCallers, n, func(ctx context.Context, _, i int) error {
		time.Sleep(time.Until(began.Add(time.Duration(i) * sparsePace)))
		return s.get(ctx, s.waker, sparsePrefix+strconv.Itoa((first+i)%sets))
	})
	return err
}
