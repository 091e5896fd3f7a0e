package agent

import (
	"context"
	"sync/atomic"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// tenantFile holds the UID of a claimed unit. It is kept with the unit's lasting data, or else in the directory of its binding.
const tenantFile = "tenant.json"

// tenancy remembers that a unit was claimed, which a restore can make the control plane forget. Such a unit has a tenant's memory or
// files, so it never starts as an idle one, and the arbiter has it replaced.
type tenancy struct {
	*binding
	home    stateDir // of tenantFile
	claimed atomic.Bool
}

func newTenancy(b *binding, unit kind.Instance, data *unitData) *tenancy {
	t := &tenancy{binding: b, home: b.dir}
	if data.root != "" {
		t.home.path = data.root
	}
	var uid types.UID
	t.claimed.Store(inSet(unit) && t.home.Load(tenantFile, &uid) && uid == unit.GetUID())
	return t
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
		t.home.saveOrWarn(tenantFile, a.unit.GetUID())
	}
	for t.awaitUnit(a.ctx, t.forgotten) {
		rungroup.Notify(t.link.runsChanged)
		t.awaitUnit(a.ctx, isClaimed)
	}
}
