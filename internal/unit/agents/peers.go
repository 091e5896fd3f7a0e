package agents

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/selection"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// groupOf identifies a unit's gang, or else its set, within its namespace. A unit that has neither is a group of its own.
func (d *declared) groupOf(unit kind.Instance, needs *agent.Needs) string {
	switch {
	case needs.Gang != "": // its name may have any length and characters
		return fmt.Sprintf("gang-%.16x", sha256.Sum256([]byte(needs.Gang)))
	case d.view.InSet(unit):
		return "set-" + string(controller.OwnerOf(unit).UID)
	}
	return "unit-" + string(unit.GetUID())
}

// awaitsGroup returns what an unbound unit still needs before it may be placed with its group, or "".
func awaitsGroup(unit kind.Instance, s *agent.UnitStatus, needs *agent.Needs) string {
	switch {
	case s.Agent != "":
	case needs.Peers && unitstatus.Extended(s).Group == "":
		return gatePeers
	case lacksIndex(unit, needs):
		return gateGangIndex
	case unitstatus.Extended(s).GangFence != 0:
		return gateGangRestart
	}
	return ""
}

// selectsPeers reports whether a list or a watch selects only the peers of a unit that is bound to an agent.
func (u *unitKind) selectsPeers(ctx context.Context, r *request, agentName string) (bool, error) {
	at := slices.IndexFunc(r.Fields, func(f fields.Requirement) bool {
		return f.Field == agentapi.GroupField && f.Value != "" && (f.Operator == selection.Equals || f.Operator == selection.DoubleEquals)
	})
	if at < 0 || u.declared == nil || u.Units.Namespaced != (r.Namespace != "") {
		return false, nil
	}
	id, _ := agentapi.Parse(r.User.Name, r.User.Groups)
	units, err := u.declared.view.Holders(ctx, r.Namespace, agentName)
	if err != nil {
		return false, err
	}
	for _, unit := range units {
		if s := u.declared.status(unit); unitstatus.Extended(s).Group == r.Fields[at].Value {
			if owns, err := u.view.OwnsBinding(ctx, id, s.Fence); owns || err != nil {
				return err == nil, err
			}
		}
	}
	return false, nil
}
