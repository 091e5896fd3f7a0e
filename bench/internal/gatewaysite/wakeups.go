package gatewaysite

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

const (
	pace        = time.Second / 50
	wakeCallers = 64
)

func sleeper(i int) string { return "sleeper-" + strconv.Itoa(i) }

// AddSleepers creates n units, and waits until they are asleep.
func (s *Site) AddSleepers(ctx context.Context, n int) error {
	if _, err := measure.Each(ctx, 8, n, func(ctx context.Context, _, i int) error { return s.create(ctx, sleeper(i), true) }); err != nil {
		return err
	}
	return s.AwaitSleep(ctx)
}

// WakePaced wakes the first n units at 50 a second, each on schedule whether or not earlier ones have finished. It returns how long they
// took, sorted.
func (s *Site) WakePaced(ctx context.Context, n int) ([]time.Duration, error) {
	var callers sync.WaitGroup
	began, times, errs := time.Now(), make([]time.Duration, n), make([]error, n)
	for i := 0; i < n && ctx.Err() == nil; i++ {
		due := began.Add(time.Duration(i) * pace)
		time.Sleep(time.Until(due))
		callers.Go(func() {
			errs[i] = s.get(ctx, s.waker, sleeper(i))
			times[i] = time.Since(due)
		})
	}
	callers.Wait()
	slices.Sort(times)
	return times, cmp.Or(append(errs, ctx.Err())...)
}

// WakeBurst wakes the first n units as fast as 64 callers can.
func (s *Site) WakeBurst(ctx context.Context, n int) (measure.Sample, error) {
	return measure.Each(ctx, wakeCallers, n, func(ctx context.Context, _, i int) error { return s.get(ctx, s.waker, sleeper(i)) })
}

// AwaitSleep waits until all units are asleep.
func (s *Site) AwaitSleep(ctx context.Context) error {
	for ; ; time.Sleep(200 * time.Millisecond) {
		page, err := s.apps.List(ctx)
		if err != nil || !slices.ContainsFunc(page.Items, func(a *app) bool { return !a.Status.Asleep() }) {
			return err
		}
		if at := slices.IndexFunc(page.Items, func(a *app) bool { return a.Status.Ended() }); at >= 0 {
			return fmt.Errorf("%s has ended: %s", page.Items[at].Name, page.Items[at].Status.Message)
		}
	}
}
