package agent

import (
	"context"
	"sync/atomic"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// tenantFile holds the UID of a claimed unit. It is kept with the unit's lasting data, or else in the directory of its binding.
const tenantFile = "tenant.json"

// tenancy remembers that a unit was claimed, which a restore can make the control plane forget. Such a unit has a tenant's memory or
// files, so it never starts as an idle one, and the arbiter has it replaced.
type tenancy struct {
	*binding
	data    *stateDir // that of the lasting data, or nil
	claimed atomic.Bool
}

func newTenancy(b *binding, unit kind.Instance, data *unitData) *tenancy {
	t := &tenancy{binding: b}
	if data.root != "" {
		t.data = &stateDir{path: data.root, disk: b.dir.disk, log: b.log}
	}
	t.claimed.Store(inSet(unit) && t.isRecorded(unit.GetUID()))
	return t
}

func (t *tenancy) isRecorded(unit types.UID) bool {
	if t.data == nil {
		return t.dir.has(tenantFile)
	}
	var uid types.UID
	return t.data.Load(tenantFile, &uid) && uid == unit
}

// record needs the UID to be durable only with lasting data, which another unit can get. Release 3444bd18 reads it in both places.
func (t *tenancy) record(unit types.UID) error {
	if t.data == nil {
		return t.dir.mark(tenantFile, unit)
	}
	return t.data.Save(tenantFile, unit)
}

func inSet(unit kind.Instance) bool     { return unit.GetLabels()[SetLabel] != "" }
func isClaimed(unit kind.Instance) bool { return unit.GetLabels()[ClaimLabel] != "" }

// forgotten reports whether a version of the unit lacks its claim. No write can remove a claim, so such a version is restored or stale.
func (t *tenancy) forgotten(unit kind.Instance) bool { return t.claimed.Load() && !isClaimed(unit) }

// awaitClaim is the tenancy's step. It waits until the unit is deleted, unless the watch was only lagging.
func (t *tenancy) awaitClaim(*start) error {
	if !t.forgotten(t.unit()) {
		return nil
	}
	rungroup.Notify(t.link.runsChanged)
	if t.link.restored.Load() != 0 {
		t.reportHeldBack(agentapi.StartVerdict{Wait: "the unit was claimed after the restored backup, so it must be replaced"}, nil)
	}
	t.awaitUnit(t.wanted, isClaimed)
	return context.Cause(t.wanted)
}

func (t *tenancy) watch(a *attempt) {
	if !t.claimed.Load() {
		if !isClaimed(a.unit) && !t.awaitUnit(a.ctx, isClaimed) && !isClaimed(t.unit()) {
			return
		}
		t.claimed.Store(true)
		t.dir.warnUnsaved(t.record(a.unit.GetUID()))
	}
	for t.awaitUnit(a.ctx, t.forgotten) {
		rungroup.Notify(t.link.runsChanged)
		t.awaitUnit(a.ctx, isClaimed)
	}
}
