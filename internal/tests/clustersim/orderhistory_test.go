package clustersim_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	dataAdopted = "data of an earlier set adopted"

	// markFile has the index of a directory in orderHistory.dirs, which survives a change of its owner and its ID.
	markFile = "mark"
)

// orderHistory checks that no directory disappears without an order, and that nothing starts empty beside its earlier data. It reads none
// of the control plane's records.
type orderHistory struct {
	sim *simulation

	mu      sync.Mutex
	dirs    []*markedDirectory
	deleted []types.UID // units that the operator has tried to delete
}

// markedDirectory is a directory that a unit has written to.
type markedDirectory struct {
	user   *unit // the latest
	waived bool  // its successor was ordered to start empty
}

func setUID(u *unit) types.UID { return metav1.GetControllerOfNoCopy(u).UID }

func isReplica(u *unit) bool {
	return agent.Index(u) < 0 && u.Annotations[agentapi.AgentAnnotation] == ""
}

// placeOf returns what the units have in common that must get the same directory.
func placeOf(u *unit) string {
	if site := u.Annotations[agentapi.AgentAnnotation]; site != "" {
		return u.Labels[agent.SetLabel] + " on " + site
	}
	return u.Name
}

func (d *markedDirectory) String() string {
	return fmt.Sprintf("the directory of %s (%s)", placeOf(d.user), d.user.UID)
}

// run checks a start, and marks its directory.
func (h *orderHistory) run(r *unitRun, t *agent.Task[*unit]) error {
	if !r.process.crashed.Load() {
		h.begin(r.unit, filepath.Join(t.DataDir, markFile))
	}
	<-r.ctx.Done()
	return nil
}

func (h *orderHistory) begin(u *unit, path string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	mark, _ := os.ReadFile(path) // a new directory has none
	at, err := strconv.Atoi(string(mark))
	if err != nil {
		h.checkEmptyStart(u)
		h.sim.must("mark a directory", os.WriteFile(path, []byte(strconv.Itoa(len(h.dirs))), 0o600))
		h.dirs = append(h.dirs, &markedDirectory{user: u})
		return
	}

	d := h.dirs[at]
	becomesMember := isReplica(d.user) && !isReplica(u) && d.user.Labels[agent.SetLabel] == u.Labels[agent.SetLabel]
	if placeOf(d.user) != placeOf(u) && !becomesMember {
		h.sim.failf("%s uses %s, which is not its own", describe(u), d)
	}
	h.sim.count(dataFound, 1)
	if setUID(d.user) != setUID(u) {
		h.sim.count(dataAdopted, 1)
		d.waived = false
	}
	d.user = u
}

// mayBeRemoved reports whether an order has named the owner of a directory. Only a replica owns its data.
func (h *orderHistory) mayBeRemoved(d *markedDirectory) bool {
	return isReplica(d.user) && slices.Contains(h.deleted, d.user.UID)
}

func (h *orderHistory) checkEmptyStart(u *unit) {
	var replicas int
	for _, d := range h.dirs {
		isEarlier := placeOf(d.user) == placeOf(u) || (isReplica(d.user) && !isReplica(u))
		switch {
		case d.user.Labels[agent.SetLabel] != u.Labels[agent.SetLabel] || h.mayBeRemoved(d):
		case isEarlier && d.waived:
			h.sim.count(emptyByOrder, 1)
		case isEarlier:
			h.sim.failf("%s: %s follows %s", startsEmpty, describe(u), d)
		case isReplica(d.user):
			replicas++
		}
	}
	if replicas >= largestSize {
		h.sim.failf("%s: %s takes the place of a replica that has data", startsEmpty, describe(u))
	}
}

func (h *orderHistory) orderDeletion(u *unit) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.deleted = append(h.deleted, u.UID)
}

// orderEmptyStart waives what earlier sets have left in a place, or in all if that is empty. The data of replicas has no place.
func (h *orderHistory) orderEmptyStart(set *unitSet, place string) {
	h.waive(set, func(user *unit) bool { return place == "" || placeOf(user) == place || isReplica(user) })
}

// orderAdoption waives the data of replicas: each directory goes to one member, and the others start empty.
func (h *orderHistory) orderAdoption(set *unitSet) { h.waive(set, isReplica) }

func (h *orderHistory) waive(set *unitSet, match func(user *unit) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, d := range h.dirs {
		isEarlier := d.user.Labels[agent.SetLabel] == set.Name && setUID(d.user) != set.UID
		d.waived = d.waived || (isEarlier && match(d.user))
	}
}

// checkNothingVanished is for the main goroutine.
func (h *orderHistory) checkNothingVanished(machines []*machine) {
	found := map[string]bool{}
	for _, m := range machines {
		paths, _ := filepath.Glob(filepath.Join(m.dir, "data", "*", "files", markFile)) // the pattern is valid
		for _, path := range paths {
			mark, _ := os.ReadFile(path) // it may have been removed since
			found[string(mark)] = true
		}
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	for at, d := range h.dirs {
		switch {
		case found[strconv.Itoa(at)]:
		case h.mayBeRemoved(d):
			h.sim.count(dataRemoved, 1)
		default:
			h.sim.failf("%s: %s", dataVanished, d)
		}
	}
}
