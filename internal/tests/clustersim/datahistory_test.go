package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/agent"
)

const (
	dataVanished   = "data was deleted without an order"
	startsEmpty    = "a unit starts empty without an order or a loss"
	twoStartEmpty  = "two members start empty at once"
	outdatedData   = "outdated data is used again"
	sharedData     = "two units use one directory at once"
	wrongInitState = "NewData is wrong"

	dataFound       = "unit found its lasting data"
	dataInherited   = "member found the data of its earlier unit"
	emptyByOrder    = "unit started empty by an order"
	emptyByLoss     = "unit started empty after a loss"
	memberEmptied   = "member started empty after a loss"
	dataRediscovery = "data that a backup lacked was used after the restore"
	dataRemoved     = "data removed by an order"

	// catchUp is how long a unit takes to initialize new data.
	catchUp = 4 * time.Second
	// overstay is by how much a member exceeds its grace period, after which only its data holds back its next unit.
	overstay = 2 * time.Second
)

var dataEffects = []string{dataFound, dataInherited, emptyByOrder, emptyByLoss, memberEmptied, dataRediscovery, dataRemoved}

// dataHistory records the units' use of lasting data, the orders, and the real losses. It reads none of the control plane's records. The
// methods that the fleet calls do nothing for nil.
type dataHistory struct {
	fleet         *fleet
	stopMeasuring func()

	mu         sync.Mutex
	dirs       []*directory
	deleted    map[string]bool  // owners
	givenUp    map[string]int64 // the latest generation with an order, by owner
	removed    map[string]bool  // IDs
	leastSize  int              // of the database
	backupAt   time.Time
	restoredAt time.Time
	agents     map[*machine]*agentState
	unsettled  time.Duration // for how much more of its uptime a restored control plane may be waiting for reports
}

// directory is one directory of lasting data that a unit has used.
type directory struct {
	id, owner  string
	generation int64
	machine    *machine
	first      *unitRun

	user        *unitRun // nil while it is not in use
	endedFence  int64    // of the latest binding whose end the agent has seen
	starts      int      // as written to it
	offered     bool     // a unit has tried to report that it is ready
	initialized bool     // that has succeeded
	afterLoss   bool     // it replaces one that was lost, without an order

	lostFor, lostAtBackup time.Duration // in the current loss, while the control plane could have known
	lost                  bool          // that has once reached giveUpAfter
	revoked               bool          // its removal was ordered before a restore, which may bring back its owner
	orderPending          bool          // it was given up by an order, and its owner has yet to start empty
	waived                bool          // its owner was ordered to start empty, and the control plane has not started it here since
	continued             bool          // it was in use when its agent could learn of a restore
	unrecorded            bool          // a backup that was restored may have lacked it
	forgotten             bool          // and its machine could not report it in time
}

func newDataHistory(f *fleet) *dataHistory {
	return &dataHistory{
		fleet: f, deleted: map[string]bool{}, givenUp: map[string]int64{}, removed: map[string]bool{}, leastSize: databaseSize,
		agents: map[*machine]*agentState{},
	}
}

func ownerOf(u *unit) string {
	if isMember(u) {
		return u.Name
	}
	return string(u.UID)
}

func (d *directory) String() string {
	return fmt.Sprintf("generation %d of %s on %s (lost for %v)", d.generation, d.first.unit.Name, d.first.process.name, d.lostFor)
}

// exists is for the main goroutine.
func (d *directory) exists() bool {
	return readStarts(filepath.Join(d.machine.dir, "data", d.id, "files")) > 0
}

// readStarts returns the number that units keep in a directory, or 0.
func readStarts(dir string) int {
	text, _ := os.ReadFile(filepath.Join(dir, "starts"))
	starts, _ := strconv.Atoi(string(text))
	return starts
}

func (d *directory) inUse() bool { return d.user != nil && !d.user.process.crashed.Load() }

// use checks a start, writes to its directory, and reports that the unit is ready. The run calls release when it ends.
func (h *dataHistory) use(r *unitRun, t *agent.Task[*unit]) (release func()) {
	if r.process.crashed.Load() {
		return func() {}
	}
	d := h.begin(r, t)
	if t.NewData {
		sleep(r.ctx, catchUp)
	}
	if r.ctx.Err() == nil {
		h.locked(func() { d.offered = true })
		err := t.UpdateStatus(r.ctx, func(u *unit) { u.Status.Ready = true })
		h.locked(func() { d.initialized = d.initialized || (err == nil && !r.process.crashed.Load()) })
	}
	return func() {
		if isMember(r.unit) && r.unit.Spec.Needs.Policy.OnLost != agent.Exclusive {
			time.Sleep(overstay)
		}
		h.locked(func() {
			if d.user == r {
				d.user = nil
			}
			if errors.Is(context.Cause(r.ctx), agent.ErrUnbound) && !r.process.crashed.Load() {
				d.endedFence = r.unit.Status.Fence
			}
		})
	}
}

func (h *dataHistory) locked(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

func (h *dataHistory) begin(r *unitRun, t *agent.Task[*unit]) *directory {
	h.mu.Lock()
	defer h.mu.Unlock()
	f, id := h.fleet, filepath.Base(filepath.Dir(t.DataDir))
	at := slices.IndexFunc(h.dirs, func(d *directory) bool { return d.id == id && d.machine == r.process.machine })
	if at < 0 {
		d := &directory{id: id, owner: ownerOf(r.unit), generation: r.unit.Status.Data().Generation, machine: r.process.machine, first: r}
		h.checkEmptyStart(d)
		at, h.dirs = len(h.dirs), append(h.dirs, d)
	}
	d := h.dirs[at]
	f.notef("%s uses %s, new: %t", r.unit.Name, d, t.NewData)
	found := readStarts(t.DataDir)
	recreated := d.revoked && found == 0 && r.unit.Status.Starts == d.first.unit.Status.Starts && d.first.era != r.era
	if recreated {
		// A backup from before the directory's first use has brought back a deleted unit, whose binding gives the new one the same ID.
		f.notef("%s was removed by an order, and is created again", d)
		d.first, d.starts, d.offered, d.initialized = r, 0, false, false
	}
	switch {
	case d.inUse():
		f.failf("%s: %s and %s use %s", sharedData, describe(d.user.unit), describe(r.unit), d)
	case d.owner != ownerOf(r.unit):
		f.failf("%s uses %s, which is not its own", describe(r.unit), d)
	case found != d.starts:
		f.failf("%s: %s finds %d of %d starts in %s", dataVanished, describe(r.unit), found, d.starts, d)
	case t.NewData && d.initialized, !t.NewData && !d.offered:
		f.failf("%s: it is %t for %s", wrongInitState, t.NewData, d)
	case found > 0:
		h.countReuse(d, r)
	}
	h.checkCurrent(d, r)
	d.user, d.waived = r, d.waived && r.offline
	d.starts++
	f.must("write to "+d.String(), os.WriteFile(filepath.Join(t.DataDir, "starts"), []byte(strconv.Itoa(d.starts)), 0o600))
	return d
}

func (h *dataHistory) countReuse(d *directory, r *unitRun) {
	h.fleet.count(dataFound, 1)
	if d.first.unit.UID != r.unit.UID {
		h.fleet.count(dataInherited, 1)
	}
	if d.unrecorded && !r.offline {
		h.fleet.count(dataRediscovery, 1)
	}
}

// checkEmptyStart checks that the owner of a new directory had a reason to leave each earlier one.
func (h *dataHistory) checkEmptyStart(next *directory) {
	f := h.fleet
	ordered := false // an order needs no turn, even if a restore has hidden a later directory that is lost too
	for _, d := range h.dirs {
		switch {
		case d.owner != next.owner || d.generation > next.generation: // see checkCurrent
		case d.generation <= h.givenUp[d.owner], d.revoked, d.waived:
			f.count(emptyByOrder, 1)
			ordered, d.orderPending = ordered || d.orderPending, false
		case h.isForgotten(d):
		case d.first.unit.Spec.Needs.Data.GiveUpAfter == 0 || !d.lost:
			f.failf("%s: %s follows %s", startsEmpty, next, d)
		default:
			next.afterLoss = true
			f.count(emptyByLoss, 1)
		}
	}
	next.afterLoss = next.afterLoss && !ordered
	if !next.afterLoss || !isMember(next.first.unit) {
		return
	}
	f.count(memberEmptied, 1)
	for _, d := range h.dirs {
		kept := isMember(d.first.unit) && max(agent.Index(d.first.unit), agent.Index(next.first.unit)) < h.leastSize
		otherRecovers := kept && d.owner != next.owner && d.afterLoss && !d.offered && d.inUse()
		if otherRecovers && h.successor(d) == nil && d.first.era == next.first.era {
			f.failf("%s: %s, while %s is not ready", twoStartEmpty, next, d)
		}
	}
}

// isForgotten reports whether a restored control plane may never learn of a directory. It waits for every machine that keeps its name.
func (h *dataHistory) isForgotten(d *directory) bool {
	_, nameChangedHands := h.fleet.removable.Load(d.machine.name)
	return d.forgotten && (nameChangedHands || d.machine.name == ephemeralAgent)
}

// successor returns a later directory of the same owner of which the control plane must know, or nil.
func (h *dataHistory) successor(d *directory) *directory {
	for _, other := range h.dirs {
		later := other.owner == d.owner && other.generation > d.generation
		if later && !h.isForgotten(other) && !other.revoked {
			return other
		}
	}
	return nil
}

// checkCurrent checks that a start uses the latest data, unless its agent cannot know better and its policy allows that.
func (h *dataHistory) checkCurrent(d *directory, r *unitRun) {
	later := h.successor(d)
	if later == nil {
		return
	}
	d.continued = d.continued || (r.offline && later.unrecorded)
	silent := h.agents[later.machine].absent > 0
	continues := d.continued && later.unrecorded && silent
	if continues && !r.offline && r.unit.Spec.Needs.Policy.OnLost != agent.Exclusive {
		return // it continues a run while the machine with the later data is silent
	}
	unaware := h.fleet.history.faultySince(time.Now().Add(-offlineDelay)) && (r.offline || revisionOf(r.unit) < revisionOf(later.first.unit))
	if !unaware || d.endedFence == r.unit.Status.Fence || r.unit.Spec.Needs.Policy.OnLost == agent.Exclusive {
		h.fleet.failf("%s: %s starts with %s, after %s", outdatedData, describe(r.unit), d, later)
	}
	h.fleet.count("outdated data used by an agent that is offline", 1)
}

func (h *dataHistory) runsAreCurrent() (err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range h.dirs {
		if later := h.successor(d); d.inUse() && later != nil {
			err = errors.Join(err, fmt.Errorf("%s: %s is in use, after %s", outdatedData, d, later))
		}
	}
	return err
}

func (h *dataHistory) mayBeRemoved(d *directory) bool { return h.deleted[d.owner] || h.removed[d.id] }

// checkNothingVanished also looks at the disks of machines that were replaced.
func (h *dataHistory) checkNothingVanished() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range h.dirs {
		switch {
		case d.exists():
		case h.mayBeRemoved(d):
			h.fleet.count(dataRemoved, 1)
		default:
			h.fleet.failf("%s: %s", dataVanished, d)
		}
	}
}

// isGone reports whether a unit waits for data that no running machine has. It is for the main goroutine, when all agents run.
func (h *dataHistory) isGone(u *unit) bool {
	data := u.Status.Data()
	if data == nil || data.Generation == 0 || data.Unavailable == "" {
		return false
	}
	running, _ := h.fleet.machinesOf(data.Agent)
	return !slices.ContainsFunc(running, func(m *machine) bool {
		dirs, _ := filepath.Glob(filepath.Join(m.dir, "data", fmt.Sprint("*-", data.Generation), "files"))
		return len(dirs) > 0
	})
}

// awaitsDecision reports whether a unit asks what to do with a directory that has existed: that of another owner with its name, or one of
// its own that the backup lacked. A unit whose current directory is lost has the reason of that loss, and asks only in its message.
func (h *dataHistory) awaitsDecision(u *unit) bool {
	data := u.Status.Data()
	if data == nil || !strings.Contains(data.Unavailable, "data with the unit's name that nothing owns") {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.dirs, func(d *directory) bool {
		lostByRestore := d.unrecorded && strings.Contains(data.Unavailable, `"data adopt `+d.id+`"`)
		return d.first.unit.Name == u.Name && (d.owner != ownerOf(u) || lostByRestore)
	})
}

func (h *dataHistory) usedByOwnUnits() []*directory {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(h.dirs), func(d *directory) bool { return !d.inUse() || isMember(d.first.unit) })
}

func (h *dataHistory) orderDeletion(u *unit) { h.locked(func() { h.deleted[ownerOf(u)] = true }) }

func (h *dataHistory) orderRemoval(id string) { h.locked(func() { h.removed[id] = true }) }

func (h *dataHistory) orderGivingUp(u *unit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	owner, generation := ownerOf(u), u.Status.Data().Generation
	h.givenUp[owner] = max(h.givenUp[owner], generation)
	for _, d := range h.dirs {
		d.orderPending = d.orderPending || (d.owner == owner && d.generation == generation)

		// A restored control plane has only the backup's generation for the data on a machine that has yet to report.
		onSilentMachine := d.machine.name == u.Status.Data().Agent && h.agents[d.machine].absent > 0
		d.waived = d.waived || (d.owner == owner && d.forgotten && onSilentMachine)
	}
}

// orderEmptyStart lets a unit start without any directory of its owner, of which a restored control plane knows none yet.
func (h *dataHistory) orderEmptyStart(u *unit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range h.dirs {
		if d.owner == ownerOf(u) {
			d.waived = true
		}
	}
}

func (h *dataHistory) scaled(size int) { h.locked(func() { h.leastSize = min(h.leastSize, size) }) }

func (h *dataHistory) backupBegins() {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.backupAt = time.Now()
	for _, d := range h.dirs {
		d.lostAtBackup = d.lostFor
	}
}

func (h *dataHistory) restored() {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.restoredAt, h.unsettled = time.Now(), h.fleet.timeout+reconnectBound
	for _, d := range h.dirs {
		d.revoked, d.lostFor = h.mayBeRemoved(d), max(d.lostFor, d.lostAtBackup)
		d.continued = d.inUse()
		d.unrecorded = d.unrecorded || !d.first.began.Before(h.backupAt)
	}
}
