package gateway

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/conn/urgent"
)

const (
	// maxWatches leaves most of a user's allowed watches to the route's informers. Further sets are polled with lists.
	maxWatches = 256

	// A view without a watch is listed again after refreshAfter, or after urgentRefreshAfter for a request that has found no unit.
	refreshAfter       = time.Second
	urgentRefreshAfter = 100 * time.Millisecond

	// A request waits up to refreshAfter for the renewal of a view that is older than staleAfter.
	staleAfter = 3 * time.Second

	listTimeout      = 15 * time.Second // which lets a client pass two silent members
	deniedWatchPause = time.Minute

	// failedWatchPause is how long no set is watched after a watch could not be opened. Without a quorum, each attempt makes the client
	// connect to every member, and leave its connections to units behind.
	failedWatchPause = 10 * time.Second

	// watchLife limits how long a gateway serves a set after its user has lost the permission, since that closes no watch or connection.
	watchLife = time.Minute

	// viewLife is how long a view is kept after its last request. A view without units gets only staleAfter, since clients can invent
	// names.
	viewLife = time.Minute

	// troubledViewLife replaces viewLife while there is evidence against a unit, or templates are compared. Infrequent requests could
	// otherwise never gather enough evidence.
	troubledViewLife = time.Hour

	// successorWait is how long a set is expected to replace its last unit, if the gateway cannot read the set.
	successorWait = 5 * time.Second
)

// views holds a view of each set that has had a request recently.
type views struct {
	client      client.Client
	units, sets *kind.Kind // sets may be nil
	status      func(unit any) *agent.UnitStatus
	log         *zap.Logger

	watches chan struct{} // a semaphore for the open watches
	bySet   syncmap.Map   // *view by types.NamespacedName

	failedAt atomic.Pointer[time.Time] // see failedWatchPause; nil for never
	listed   atomic.Bool               // a listing of any set has ever succeeded
}

// view is the gateway's last known state of a set. Only requests start the goroutine that feeds it, which exits at its first failure. So a
// gateway that is never closed leaks nothing.
type view struct {
	source *views
	set    types.NamespacedName
	ctx    context.Context // is canceled, under mu, when the view is dropped
	cancel context.CancelFunc

	deniedAt time.Time // of a watch; the feeding goroutine owns it

	mu                sync.Mutex
	replicas          replicas
	additions         additions
	results           results
	requests, waiting int
	usedAt            time.Time
	closing           bool          // it is dropped with its last request
	changed           chan struct{} // is closed and replaced at each change

	feeding, watching bool
	askedAt, fedAt    time.Time // when the feeding last began and ended
	currentAt         time.Time // when the view was last known to be current
	occupiedAt        time.Time // when it last had a unit
	err               error     // of the latest listing
	failedListings    int
	vacancy           error // the response while it has no unit
	exists            bool  // it has a unit, or the latest listing has found the set; one in progress changes nothing
}

// enter adds a request to the view of a set. The caller then calls leave.
func (vs *views) enter(set types.NamespacedName) *view {
	for {
		found, ok := vs.bySet.Load(set)
		if !ok {
			v := &view{source: vs, set: set, replicas: replicas{status: vs.status, intN: rand.IntN}, changed: make(chan struct{})}
			v.results.open = map[*sample]struct{}{}
			ctx := undecodable.AllowWithStatus(context.Background(), vs.units, vs.status) // routing needs nothing else of a unit
			v.ctx, v.cancel = context.WithCancel(urgent.Mark(ctx))
			if found, ok = vs.bySet.LoadOrStore(set, v); !ok {
				time.AfterFunc(staleAfter, v.expire)
			}
		}
		if v := found.(*view); v.enter() {
			return v
		}
	}
}

// close drops each view once it has no request.
func (vs *views) close() {
	vs.bySet.Range(func(_, found any) bool {
		if v := found.(*view); v.enter() {
			v.update(func() { v.closing = true })
			v.leave()
		}
		return true
	})
}

func (v *view) enter() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.requests++
	return v.ctx.Err() == nil
}

func (v *view) leave() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.usedAt = time.Now()
	if v.requests--; v.requests == 0 && v.closing {
		v.dropLocked()
	}
}

func (v *view) expire() {
	v.mu.Lock()
	defer v.mu.Unlock()
	life := viewLife
	if v.replicas.templates.mixed || slices.ContainsFunc(v.replicas.all, (*replica).troubled) {
		life = troubledViewLife
	}
	switch unused := v.requests == 0 && !v.results.due; {
	case v.ctx.Err() != nil:
	case unused && (len(v.replicas.all) == 0 || time.Since(v.usedAt) >= life):
		v.dropLocked()
	default:
		v.additions.refresh(v, time.Now())
		if v.watching {
			v.additions.wakeAll(v, time.Now())
		}
		time.AfterFunc(staleAfter, v.expire)
	}
}

func (v *view) dropLocked() {
	v.cancel()
	v.source.bySet.Delete(v.set)
}

// update applies a change under the lock, and notifies the waiting requests.
func (v *view) update(change func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.watching {
		v.currentAt = time.Now()
	}
	if len(v.replicas.all) > 0 {
		v.occupiedAt = v.currentAt
	}
	change()
	v.exists = v.exists || len(v.replicas.all) > 0
	close(v.changed)
	v.changed = make(chan struct{})
}

// refreshLocked starts a listing if the last one is older than maxAge. It reports whether one is in progress that is worth waiting for.
func (v *view) refreshLocked(now time.Time, maxAge time.Duration) (pending bool) {
	if !v.feeding && now.Sub(v.fedAt) >= maxAge {
		v.feeding, v.askedAt = true, now
		go v.feed()
	}
	return v.feeding && !v.watching && v.err == nil && now.Sub(v.askedAt) < refreshAfter
}

// feed lists the set's units, and then follows them for as long as it can.
func (v *view) feed() {
	defer v.update(func() { v.feeding, v.watching, v.fedAt = false, false, time.Now() })
	revision, occupied := v.list()
	if !occupied || time.Since(v.deniedAt) < deniedWatchPause {
		return
	}
	if failed := v.source.failedAt.Load(); failed != nil && time.Since(*failed) < failedWatchPause {
		return
	}
	select {
	case v.source.watches <- struct{}{}:
		defer func() { <-v.source.watches }()
	default:
		return
	}
	err := v.watch(revision)
	if isDenied(err) || apierrors.IsTooManyRequests(err) {
		v.deniedAt = time.Now()
	}
	if err != nil && v.ctx.Err() == nil {
		v.source.log.Debug("cannot watch the units of a set, so they are listed", zap.Stringer("set", v.set), zap.Error(err))
	}
}

func (v *view) request(verb client.Verb, revision string) *client.Request {
	options := metav1.ListOptions{LabelSelector: agent.SetLabel + "=" + v.set.Name, ResourceVersion: revision}
	return &client.Request{Verb: verb, Kind: v.source.units, Namespace: v.set.Namespace, List: options}
}

// list reads from the member's cache, which needs no quorum. A failure leaves the units as they were, unless it is a denial.
func (v *view) list() (revision int64, occupied bool) {
	ctx, cancel := context.WithTimeout(v.ctx, listTimeout)
	defer cancel()
	page, err := v.source.client.Do(ctx, v.request(client.List, "0"))
	switch {
	case isDenied(err):
		v.update(func() {
			v.replicas.replace(nil, v.currentAt)
			v.err, v.exists = final(errMisconfigured, err), false
		})
		return 0, false
	case err != nil:
		v.update(func() {
			v.err = transient(errNoAPI, err)
			v.failedListings++
		})
		return 0, false
	}
	v.source.listed.Store(true)
	v.update(func() {
		v.replicas.replace(page.Items, v.currentAt)
		v.currentAt, v.err, v.vacancy = time.Now(), nil, nil
		v.additions.wakeAll(v, v.currentAt)
		occupied = len(v.replicas.all) > 0
	})
	if !occupied {
		vacancy := v.readVacancy(ctx)
		v.update(func() { v.vacancy, v.exists = vacancy, errors.Is(vacancy, errEmptySet) })
	}
	return page.Revision, occupied
}

// watch returns nil when the last unit has gone, so that the next listing finds out why, and after watchLife.
func (v *view) watch(revision int64) error {
	ctx, cancel := context.WithCancel(v.ctx)
	defer cancel()
	opening := time.AfterFunc(staleAfter, cancel) // a client retries a watch that gets 429, and nothing lists meanwhile
	watcher, err := v.source.client.Watch(ctx, v.request(client.Watch, client.FormatRevision(revision)))
	opening.Stop()
	if err != nil {
		if !isDenied(err) && v.ctx.Err() == nil {
			v.source.failedAt.Store(new(time.Now()))
		}
		return err
	}
	defer time.AfterFunc(watchLife, cancel).Stop() // a client would mistake a deadline for a silent member
	defer func() { _ = watcher.Close() }()
	v.update(func() { v.watching = true })
	for occupied := true; occupied; {
		event, err := watcher.Next(ctx)
		if ctx.Err() != nil {
			break
		}
		if err != nil {
			return err
		}
		occupied = v.apply(event)
	}
	return nil
}

// apply applies a watch event. It reads no other unit than the event's, since each unit of a set causes events.
func (v *view) apply(event client.Event) (occupied bool) {
	v.update(func() {
		if r := v.replicas.apply(event, v.currentAt); r != nil {
			v.additions.wake(v, r, v.currentAt)
		}
		occupied = len(v.replicas.all) > 0
	})
	return occupied
}

// readVacancy determines whether a set without units does not exist, wants no units, or is about to create some.
func (v *view) readVacancy(ctx context.Context) error {
	if v.source.sets == nil {
		return errNoUnits
	}
	set, err := client.For(v.source.client, kind.Untyped(v.source.sets)).Get(ctx, v.set.Namespace, v.set.Name, client.Cached())
	switch {
	case apierrors.IsNotFound(err):
		return errNoSet
	case err != nil:
		return final(errNoUnits, err)
	case wantsUnits(set):
		return errNoSuccessor
	}
	return errEmptySet
}

// wantsUnits reads an agent.Set, whose type argument the gateway does not know.
func wantsUnits(set kind.Instance) bool {
	status := reflect.ValueOf(set).Elem().FieldByName("Status")
	if status.Kind() != reflect.Struct || set.GetDeletionTimestamp() != nil {
		return false
	}
	desired, observed := status.FieldByName("DesiredReplicas"), status.FieldByName("ObservedGeneration")
	return desired.CanInt() && observed.CanInt() && (desired.Int() > 0 || observed.Int() < set.GetGeneration())
}

// neverListedLocked reports whether the gateway has no sign that its control plane is only restarting. It has such a sign if it has ever
// listed a set, or if the control plane runs in the same process and has stopped, which gives neither a status nor a network error.
func (v *view) neverListedLocked() bool {
	if !isTransient(v.err) || v.source.listed.Load() {
		return false
	}
	return errors.As(v.err, new(*apierrors.StatusError)) || errors.As(v.err, new(net.Error))
}

// vacancyLocked returns why the view has no unit.
func (v *view) vacancyLocked(now time.Time) error {
	switch {
	case v.err != nil:
		return v.err
	case v.feeding && now.Sub(v.askedAt) >= refreshAfter && !v.watching:
		return errNotListed
	case v.vacancy == nil, errors.Is(v.vacancy, errNoUnits) && now.Sub(v.occupiedAt) < successorWait:
		return errNoSuccessor
	}
	return v.vacancy
}
