package agents

import (
	"context"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// DeletionLog records which user deletes units, or the sets, agents and namespaces whose deletion removes units. Events would cost a write
// each, and expire within an hour or with their namespace.
type DeletionLog struct {
	pools *Pools
	log   *zap.Logger
}

// NewDeletionLog returns a DeletionLog that writes to a child of a logger.
func (p *Pools) NewDeletionLog(log *zap.Logger) *DeletionLog {
	return &DeletionLog{pools: p, log: log.Named(origin.DeletionLogger)}
}

// Record records the deletion of an object of any kind and version.
func (l *DeletionLog) Record(ctx context.Context, user authn.User, k *kind.Kind, old kind.Instance) {
	units, concerned := l.classify(k)
	name, reason := origin.Of(ctx)
	mayOwnUnits := name == "" && !k.Protobuf() // a client has deleted an object of the application
	if (!concerned && !mayOwnUnits) || !l.log.Core().Enabled(zap.InfoLevel) {
		return
	}
	level := zap.InfoLevel
	if name != "" && units != nil && units.endedInVersion(ctx, k, old) { // routine cleanup
		level = zap.DebugLevel
	}
	entry := l.log.Check(level, "deleted")
	if entry == nil {
		return
	}
	owner := ""
	if ref := metav1.GetControllerOfNoCopy(old); ref != nil {
		owner = ref.Kind + "/" + ref.Name
	}
	entry.Write(
		zap.String("kind", k.Name), zap.Stringer("object", controller.KeyOf(old)), zap.String("uid", string(old.GetUID())),
		zap.String("user", user.Name), unlessEmpty("controller", name), unlessEmpty("reason", reason),
		unlessEmpty("owner", owner), unlessEmpty("claim", old.GetLabels()[agentapi.ClaimLabel]), logctx.Field(ctx),
	)
}

// classify reports whether a kind's deletions are recorded, and returns the kind if it is a kind of units.
func (l *DeletionLog) classify(k *kind.Kind) (*unitKind, bool) {
	for _, p := range l.pools.all {
		if units := p.kindOf(k.Is); units != nil {
			return units, true
		}
	}
	for _, d := range l.pools.declared {
		if k.Is(d.declaration.Sets) {
			return nil, true
		}
	}
	return nil, l.pools.Has(k) || k.Is(kind.Namespace.Kind())
}

// endedInVersion reports whether a unit of the version k is known to have ended.
func (u *unitKind) endedInVersion(ctx context.Context, k *kind.Kind, unit kind.Instance) bool {
	stored, err := k.ToStored(ctx, unit)
	switch {
	case err != nil:
		return false
	case u.declared != nil:
		return u.declared.status(stored).Ended()
	}
	return u.ended(stored)
}

func unlessEmpty(key, value string) zap.Field {
	if value == "" {
		return zap.Skip()
	}
	return zap.String(key, value)
}
