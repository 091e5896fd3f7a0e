package problems

import (
	"fmt"
	"strings"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// SetRequests is the trouble with the requests for a set.
type SetRequests struct {
	evidence.Trouble
	Owner string // the kind and the name of the set's controller, if it has one
}

// judgeRequests needs no patience, since a Trouble has lasted already.
func judgeRequests(set adminapi.ProblemObject, t SetRequests) (all []finding) {
	if t.Failing {
		entry := fmt.Sprintf("%s (%d of %d)", describe(set), t.Recent.Bad(), t.Recent.Total())
		failing := found(RequestsFailing, set, t.Recent.String())
		if t.Stopped {
			failing.Remedy = `its rollout has been stopped, so this should pass with the next requests; ` +
				`"rollout status" shows whether the set has gone back`
		} else if t.Owner != "" { // it would restore the template after an undo
			failing.Remedy = `read "logs" of the set's units, and repair what they depend on; if a rollout has caused it, ` +
				"correct the template through " + t.Owner
		}
		if !t.Stopped {
			failing.Remedy += "; the warning ends after successes, a completed rollout or scaling to 0, and not with the traffic"
		}
		all = append(all, failing.listed("sets that fail their requests", entry))
	}
	for _, a := range t.Avoided {
		avoided := found(UnitAvoided, set, fmt.Sprintf("gateways avoid its unit %s: %s", a.Unit, a.Reason)).about(a.Unit)
		all = append(all, avoided.listed("units that gateways avoid", fmt.Sprintf("%s of %s (%s)", a.Unit, describe(set), a.Reason)))
	}
	return all
}

// judgeOwnFailures names a gateway that has not joined by its user, which several may share.
func judgeOwnFailures(user string, recent evidence.Counts) finding {
	name := strings.TrimPrefix(user, gatewayapi.UserPrefix)
	object := adminapi.ProblemObject{Resource: gatewayapi.Resource, Kind: "Gateway", Name: name}
	message := fmt.Sprintf("it has itself failed or refused %d of %d requests lately", recent.Bad(), recent.Total())
	entry := fmt.Sprintf("%s (%d of %d)", name, recent.Bad(), recent.Total())
	return found(GatewayFailing, object, message).about(user).listed("gateways that fail or refuse requests", entry)
}
