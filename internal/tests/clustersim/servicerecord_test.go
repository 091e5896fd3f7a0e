package clustersim_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// instance is one run of a program.
type instance struct {
	*unitRun
	app     *app
	dataDir string
	readyAt time.Time
	crash   chan struct{} // closing it makes the program fail
	killed  sync.Once

	illness atomic.Pointer[illness] // nil if no flaw has taken effect
	load    atomic.Int32            // the requests that it is handling

	stopped atomic.Pointer[ending] // nil while it serves
	exited  atomic.Bool
	private atomic.Bool // it has a tenant's data, in memory or on the disk
}

type ending struct {
	at    time.Time
	cause error
}

func (in *instance) String() string {
	return fmt.Sprintf("%s (v%d on %s)", in.unit.Name, in.unit.Spec.Version, in.process.agent)
}

func (in *instance) flaw() flaw { return in.unit.Spec.Program.Flaw }

func (in *instance) kill() { in.killed.Do(func() { close(in.crash) }) }

func (in *instance) stoppedBy(t time.Time) bool {
	end := in.stopped.Load()
	return end != nil && !end.at.After(t)
}

func (in *instance) stoppedWith(causes ...error) bool {
	end := in.stopped.Load()
	return end != nil && slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(end.cause, cause) })
}

// serviceRecord records the actions of programs and the requests that they have received. It makes the checks that hold under every
// trigger.
type serviceRecord struct {
	service *service

	mu        sync.Mutex
	instances []*instance
	requests  []*request          // by ID
	stored    map[types.UID]*unit // the latest versions
	revisions map[types.UID]int64 // theirs, if they are from the current store
	deleted   map[types.UID]bool
	claimedAt map[types.UID]time.Time
	prepared  map[string]bool // by preparation
	written   map[string]bool // the owners whose data must last

	lifetimes    map[types.UID]lifetime
	replacements []replacement
	finished     []*request           // in the order of their ends
	silent       map[string]time.Time // by agent: when its machine was cut off or switched off
	lostAt       map[string]time.Time // by agent: when the store first showed it lost with a unit of a bad template
}

func newServiceRecord(s *service) *serviceRecord {
	return &serviceRecord{
		service: s, stored: map[types.UID]*unit{}, deleted: map[types.UID]bool{}, claimedAt: map[types.UID]time.Time{},
		prepared: map[string]bool{}, written: map[string]bool{}, revisions: map[types.UID]int64{},
		lifetimes: map[types.UID]lifetime{}, silent: map[string]time.Time{}, lostAt: map[string]time.Time{},
	}
}

// summarize returns what a history shows of a stored unit.
func summarize(u *unit) string {
	text := fmt.Sprintf("v%d %s", u.Spec.Version, u.Status.Phase)
	add := func(applies bool, part string) {
		if applies {
			text += part
		}
	}
	add(u.Status.Agent != "", " on "+u.Status.Agent)
	add(u.Status.Reason != "", ", "+u.Status.Reason)
	add(u.Status.Ready, ", ready")
	add(u.Status.AgentLost, ", agent lost")
	add(isClaimed(u), ", claimed")
	add(u.DeletionTimestamp != nil, ", deleted")
	return text
}

// observe records a stored version of a unit, in any order.
func (h *serviceRecord) observe(u *unit, gone bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.stored[u.UID]
	if h.revisions[u.UID] >= revisionOf(u) {
		return
	}
	h.revisions[u.UID] = revisionOf(u)
	h.stored[u.UID], h.deleted[u.UID] = u, gone || u.DeletionTimestamp != nil
	h.trackLife(old, u)
	if isClaimed(u) && h.claimedAt[u.UID].IsZero() {
		h.claimedAt[u.UID] = time.Now()
	}
	if s := h.service; gone {
		s.verdict.tellf(s.appOf(u), "  stored: %s is gone", u.Name)
	} else if old == nil || summarize(old) != summarize(u) {
		s.verdict.tellf(s.appOf(u), "  stored: %s %s", u.Name, summarize(u))
	}
}

func (h *serviceRecord) restored() {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.revisions)
}

func (h *serviceRecord) latest(uid types.UID) *unit {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stored[uid]
}

// find returns the matching instances, in the order of their starts.
func (h *serviceRecord) find(matches func(*instance) bool) []*instance {
	h.mu.Lock()
	all := slices.Clone(h.instances)
	h.mu.Unlock()
	return slices.DeleteFunc(all, func(in *instance) bool { return !matches(in) })
}

func (h *serviceRecord) serving(a *app) []*instance {
	return h.find(func(in *instance) bool { return in.app == a && in.stopped.Load() == nil })
}

// instanceOf returns nil unless the unit serves in that process.
func (h *serviceRecord) instanceOf(p *agentProcess, u *unit) *instance {
	for _, in := range h.serving(h.service.appOf(u)) {
		if in.process == p && in.unit.UID == u.UID {
			return in
		}
	}
	return nil
}

func preparation(u *unit) string { return fmt.Sprint(u.UID, "/", u.Status.Fence, "/", u.Spec.Version) }

func (h *serviceRecord) prepare(u *unit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.prepared[preparation(u)] = true
}

// begin records and checks a start.
func (h *serviceRecord) begin(in *instance) {
	if in.process.crashed.Load() {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	a, v, devices := in.app, h.service.verdict, in.unit.Status.Devices("gpu")
	v.tellf(a, "%s starts", in)
	h.stored[in.unit.UID] = cmp.Or(h.stored[in.unit.UID], in.unit) // faults delay the watches
	if a.has("prepare") && !h.prepared[preparation(in.unit)] {
		v.reportf(hooksCheck, a, "%s starts without Prepare", in)
	}
	if a.has("devices") && len(devices) != 1 {
		v.reportf(devicesCheck, a, "%s has the devices %v, want one", in, devices)
	}
	for _, other := range h.instances {
		if other.exited.Load() || other.process.crashed.Load() {
			continue
		}
		if other.process == in.process && len(devices) > 0 && slices.Equal(devices, other.unit.Status.Devices("gpu")) {
			v.reportf(devicesCheck, a, "%s starts with the device of %s", in, other)
		}
		if in.dataDir != "" && in.dataDir == other.dataDir {
			v.reportf(ownDataCheck, a, "%s starts while %s has its directory open", in, other)
		}
		runsAlone := a.has("singleton") && a.has("exclusive") && !a.has("surge")
		if other.app == a && runsAlone && !other.frozen() {
			v.reportf(singletonCheck, a, "%s starts while %s runs", in, other)
		}
	}
	if a.has("data") {
		h.openData(in)
	}
	h.instances = append(h.instances, in)
}

// dataOwner returns whose data an instance must get, and whether that is pinned.
func (in *instance) dataOwner() (owner string, pinned bool) {
	switch {
	case in.app.has("ordered"), in.app.has("unit"):
		return in.unit.Name, true
	case in.app.has("per-agent"):
		return in.app.name + " on " + in.process.agent, true
	}
	return string(in.unit.UID), isClaimed(in.unit)
}

// openData checks that a directory has what its owner has written, and nothing of another.
func (h *serviceRecord) openData(in *instance) {
	owner, pinned := in.dataOwner()
	path := filepath.Join(in.dataDir, "owner")
	switch found, err := os.ReadFile(path); {
	case err == nil && string(found) != owner:
		h.service.verdict.reportf(ownDataCheck, in.app, "%s has the data of %s", in, found)
	case err == nil:
		h.service.count(dataFound, 1)
	case pinned && h.written[owner]:
		h.service.verdict.reportf(dataCheck, in.app, "%s starts without the data of %s", in, owner)
	}
	h.service.must("write lasting data", os.WriteFile(path, []byte(owner), 0o600))
	h.written[owner] = pinned
	_, err := os.Stat(filepath.Join(in.dataDir, "tenant"))
	in.private.Store(err == nil)
}

// stop records that an instance no longer serves.
func (h *serviceRecord) stop(in *instance, cause error) {
	in.stopped.Store(&ending{time.Now(), cause})
	a, v, age := in.app, h.service.verdict, time.Since(in.began)
	v.tellf(a, "%s stops: %v", in, cause)
	if in.process.crashed.Load() {
		return
	}
	orderly := in.stoppedWith(agent.ErrDeleted, agent.ErrEvicted, agent.ErrSpecChanged, agent.ErrAsleep, agent.ErrAgentStopped)
	// A restore has ended the session of an Exclusive unit, even if its agent sees the eviction first.
	fenced := a.has("exclusive") && orderly && strings.HasPrefix(cause.Error(), unitstate.ReasonRestored)
	mustWarn := a.has("before-stop") && orderly && !fenced && age > time.Second
	if mustWarn && !in.warned.Load() {
		v.reportf(hooksCheck, a, "%s is stopped without BeforeStop", in)
	}
	if (in.stoppedWith(agent.ErrTimedOut) && age < a.needs().Timeout-time.Second) || in.stoppedWith(agent.ErrUnhealthy) {
		v.reportf(undisturbedCheck, a, "%s is stopped after %v: %v", in, age, cause)
	}
}

func (h *serviceRecord) add(q *request) {
	h.mu.Lock()
	defer h.mu.Unlock()
	q.id = len(h.requests)
	h.requests = append(h.requests, q)
}

func (h *serviceRecord) finish(q *request) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.finished = append(h.finished, q)
}

// completed returns the requests that have ended, in that order. Their results may be read at any time.
func (h *serviceRecord) completed() []*request {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.finished)
}

// silence records that the machine of an agent no longer responds.
func (h *serviceRecord) silence(name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, found := h.silent[name]; !found {
		h.silent[name] = time.Now()
	}
}

func (h *serviceRecord) silentSince(name string) (since time.Time, found bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	since, found = h.silent[name]
	return since, found
}

func (h *serviceRecord) silences() map[string]time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.silent)
}

// claimDelay is how long an agent may take to see a claim.
const claimDelay = 500 * time.Millisecond

// claimedJustBefore reports whether an agent may have seen a claim at that time.
func (h *serviceRecord) claimedJustBefore(t time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, at := range h.claimedAt {
		if !t.Before(at) && t.Sub(at) <= claimDelay {
			return true
		}
	}
	return false
}

// receive checks that a request has reached the right unit, and returns it.
func (h *serviceRecord) receive(id int, in *instance, port string) *request {
	h.mu.Lock()
	defer h.mu.Unlock()
	q, v, claimedAt := h.requests[id], h.service.verdict, h.claimedAt[in.unit.UID]
	earlier := q.receiver.Swap(in)
	q.earlierReceiver.Store(earlier)
	if earlier != nil && q.method() == http.MethodPost {
		v.reportf(onceCheck, q.app, "%s reaches %s after %s", q, in, earlier)
	}
	wrongUnit := q.unit != nil && q.unit.UID != in.unit.UID
	forTenant := q.unit != nil && isClaimed(q.unit)
	switch {
	case in.app != q.app || port != q.port || wrongUnit:
		v.reportf(rightUnitCheck, q.app, "%s reaches the port %s of %s", q, port, in)
	case q.unit == nil && h.belongsToTenant(in) && q.began.Sub(claimedAt) > claimDelay:
		v.reportf(rightUnitCheck, q.app, "%s reaches %s, which is a tenant's", q, in)
	case forTenant && !in.private.Swap(true) && in.dataDir != "":
		h.written[string(in.unit.UID)] = true
		h.service.must("write a tenant's data", os.WriteFile(filepath.Join(in.dataDir, "tenant"), nil, 0o600))
	}
	return q
}

// belongsToTenant is called with the mutex held.
func (h *serviceRecord) belongsToTenant(in *instance) bool {
	return in.private.Load() || isClaimed(h.stored[in.unit.UID])
}

// goodUnits counts the unclaimed units of a good template that serve, sleep or wake.
func (h *serviceRecord) goodUnits(a *app) (count int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	serving, resting := map[types.UID]bool{}, h.createdAsleep(a)
	for _, in := range h.instances {
		switch uid := in.unit.UID; {
		case in.app != a || in.flaw() != "" || !h.claimedAt[uid].IsZero():
		case in.stopped.Load() != nil:
			resting[uid] = in.stoppedWith(agent.ErrAsleep) && !h.deleted[uid]
		case !time.Now().Before(in.readyAt):
			serving[uid] = true
		}
	}
	for uid, rests := range resting {
		if rests && !serving[uid] {
			count++
		}
	}
	return count + len(serving)
}

// watchBudget reports an app that has fewer good units than least for longer than patience, until ctx is canceled.
func (h *serviceRecord) watchBudget(ctx context.Context, a *app, least int, patience time.Duration) {
	h.watch(ctx, budgetCheck, a, least, patience)
}

func (h *serviceRecord) watch(ctx context.Context, c check, a *app, least int, patience time.Duration) {
	for held := time.Now(); ctx.Err() == nil; sleep(ctx, 20*time.Millisecond) {
		if h.service.traffic.thin() {
			sleep(ctx, time.Second)
			if ctx.Err() != nil {
				return
			}
		}
		if good := h.goodUnits(a); good >= least {
			held = time.Now()
		} else if time.Since(held) > patience {
			h.service.verdict.reportf(c, a, "%d good units are left, want at least %d", good, least)
			return
		}
	}
}
