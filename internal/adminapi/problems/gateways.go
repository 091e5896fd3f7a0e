package problems

import (
	"fmt"

	"github.com/keelson-dev/keelson/internal/adminapi"
	"github.com/keelson-dev/keelson/internal/agentapi/gatewayapi"
)

// judgeGateways finds at most one problem for each gateway. A gateway that has shut down gracefully has none, unless it cannot start again.
func judgeGateways(gateways []adminapi.Gateway) (all []finding) {
	for _, g := range gateways {
		object := adminapi.ProblemObject{Resource: gatewayapi.Resource, Kind: "Gateway", Name: g.Name}
		var f finding
		switch state := gatewayapi.State(g.State); {
		case g.Rejected:
			f = found(GatewayExpired, object, "its certificate expired at "+timestamp(g.Expires)+", so it reaches no unit")
			f.Since = g.Expires
		case state == gatewayapi.Lost:
			f = found(GatewayLost, object, "it has stopped reporting").listed("gateways that have stopped reporting", g.Name)
			f.Since = g.Since
		case g.Due && state != gatewayapi.Stopped:
			f = found(GatewayExpiring, object, "its certificate is valid only until "+timestamp(g.Expires))
		default:
			continue
		}
		removal := fmt.Sprintf("delete lease %s -n %s", gatewayapi.LeaseName(g.Name), gatewayapi.RecordNamespace)
		if g.State == "" {
			f.Remedy = `replace its kubeconfig with one from "kubeconfig create", or let it join with a token`
			removal = "certificate revoke " + g.User
		}
		f.Remedy += `; if it is permanently gone, run "` + removal + `"`
		all = append(all, f.about(g.User))
	}
	return all
}
