package agents

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// Limits on the dials that wait for units of one kind, on each member.
const (
	maxWakeWait       = 5 * time.Minute
	maxWaiting        = 10_000
	maxWaitingPerUnit = 500
)

const wakeRetryDelay = 250 * time.Millisecond

// wakers has the dials that wait for units to become ready. Dials for one unit take turns, so that one at a time writes and watches, and
// the others find the result. Among members, the unit's resourceVersion lets one write succeed. Only that write is state: a dial that is
// repeated on another member just waits there.
type wakers struct {
	mu      sync.Mutex
	waiting int
	units   map[types.UID]*waker
}

type waker struct {
	waiting int
	turn    chan struct{} // has a value during a turn
}

func (ws *wakers) join(unit kind.Instance) (*waker, error) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w := cmp.Or(ws.units[unit.GetUID()], &waker{turn: make(chan struct{}, 1)})
	switch {
	case w.waiting >= maxWaitingPerUnit:
		return nil, apierrors.NewTooManyRequests(fmt.Sprintf("too many connections wait for this unit: the limit is %d", w.waiting), 0)
	case ws.waiting >= maxWaiting:
		return nil, apierrors.NewTooManyRequests(fmt.Sprintf("too many connections wait for units: the limit is %d", ws.waiting), 0)
	case ws.units == nil:
		ws.units = map[types.UID]*waker{}
	}
	ws.units[unit.GetUID()] = w
	ws.waiting++
	w.waiting++
	return w, nil
}

func (ws *wakers) leave(unit kind.Instance, w *waker) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.waiting--
	if w.waiting--; w.waiting == 0 {
		delete(ws.units, unit.GetUID())
	}
}

// refreshed returns the version of a unit in the watch cache if that is later, and otherwise the argument.
func (d *declared) refreshed(ctx context.Context, unit kind.Instance) kind.Instance {
	cached, err := client.For(d.pools.Client, kind.Untyped(d.Units)).Get(ctx, unit.GetNamespace(), unit.GetName(), client.Cached())
	if err == nil && cached.GetUID() == unit.GetUID() && revisionOf(cached) > revisionOf(unit) {
		return cached
	}
	return unit
}

// becomesReady reports whether a unit is on its way to being ready, or would be if it were woken.
func (d *declared) becomesReady(unit kind.Instance) bool {
	s := d.status(unit)
	gone := s.Ended() || s.AgentLost || unit.GetDeletionTimestamp() != nil
	if s.Available() || gone {
		return false
	}
	if unitstatus.Stranded(s) && !s.Asleep() { // a sleeping one is woken first, so that it starts when its data is back or given up
		return false
	}
	needs, _ := d.needs(unit)
	return !needs.Suspended && !needs.Canceled
}

// awaitReady returns a version of a unit for which a dial need not wait.
func (d *declared) awaitReady(ctx context.Context, deadline time.Time, unit kind.Instance) (kind.Instance, error) {
	w, err := d.wakers.join(unit)
	if err != nil {
		return nil, err
	}
	defer d.wakers.leave(unit, w)
	waiting, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	f := &follower{declared: d, unit: unit}
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
		for err = f.follow(waiting); err != nil && !apierrors.IsNotFound(err) && !f.denied; err = f.follow(waiting) {
			if !rungroup.Sleep(waiting, wakeRetryDelay) { // as during a failover
				break
			}
		}
		if err == nil || waiting.Err() == nil {
			return f.unit, err
		}
	case <-waiting.Done():
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	s := d.status(f.unit)
	why := cmp.Or(s.Message, "it is "+string(s.Phase))
	message := fmt.Sprintf("%s %s was not ready within %s: %s", d.Units.Name, unit.GetName(), maxWakeWait, why)
	return nil, apierrors.NewTimeoutError(message, 0)
}

// follower follows a unit for the dial whose turn it is.
type follower struct {
	*declared
	unit   kind.Instance // the latest version
	denied bool          // the write that wakes it was rejected, so a retry is useless
}

// follow wakes the unit whenever it sleeps, and returns nil once the wait is over.
func (f *follower) follow(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if f.unit = f.refreshed(ctx, f.unit); !f.becomesReady(f.unit) { // usually, the previous turn has done the work
		return nil
	}
	view, err := client.Open(ctx, f.pools.Client, &client.Request{
		Verb: client.List, Kind: f.Units, Namespace: f.unit.GetNamespace(),
		List: metav1.ListOptions{
			FieldSelector:   fields.OneTermEqualSelector("metadata.name", f.unit.GetName()).String(),
			ResourceVersion: f.unit.GetResourceVersion(), ResourceVersionMatch: metav1.ResourceVersionMatchNotOlderThan,
		},
	})
	if err != nil {
		return err
	}
	defer func() { _ = view.Watcher.Close() }()
	event := client.Event{Type: client.Deleted}
	if len(view.Items) > 0 {
		event = client.Event{Type: client.Added, Object: view.Items[0]}
	}
	for ; err == nil; event, err = view.Watcher.Next(ctx) {
		switch {
		case event.Type == client.Bookmark:
			continue
		case event.Type == client.Deleted || event.Object.GetUID() != f.unit.GetUID():
			return apierrors.NewNotFound(f.Units.GroupResource(), f.unit.GetName())
		}
		if f.unit = event.Object; !f.becomesReady(f.unit) {
			return nil
		}
		if err := f.wakeIfAsleep(ctx); err != nil {
			return err
		}
	}
	return err
}

func (f *follower) wakeIfAsleep(ctx context.Context) error {
	if !unitstatus.Is(f.status(f.unit), unitstate.Asleep) {
		return nil
	}
	err := f.view.Send(ctx, f.pools.Client, f.unit, unitstatus.Wake{Why: "a connection has woken the unit"})
	switch {
	case apierrors.IsConflict(err): // the watch brings the later version
		return nil
	case apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err):
		f.denied = true
		return dialUnavailable(fmt.Sprintf("cannot wake %s %s: %v", f.Units.Name, f.unit.GetName(), err))
	}
	return err
}

func revisionOf(unit kind.Instance) int64 {
	revision, _ := strconv.ParseInt(unit.GetResourceVersion(), 10, 64) // the API server has set it
	return revision
}
