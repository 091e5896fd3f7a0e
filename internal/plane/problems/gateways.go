package problems

import (
	"fmt"
	"strings"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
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

const renewHTTPS = "renew the certificate and replace its files, which needs no restart; " +
	"with ACME, check that the CA can reach the gateway, and its rate limits"

// judgeHTTPS names a gateway that has not joined by its user, which several may share.
func judgeHTTPS(t gatewayapi.CertificateTrouble) finding {
	name := strings.TrimPrefix(t.User, gatewayapi.UserPrefix)
	object := adminapi.ProblemObject{Resource: gatewayapi.Resource, Kind: "Gateway", Name: name}
	message := fmt.Sprintf("its HTTPS certificate %s on %s %s", t.Name, t.Host, t.Detail)

	var f finding
	switch t.State {
	case gatewayapi.CertificateInvalid:
		f = found(CertificateInvalid, object, message)
	case gatewayapi.CertificateDue:
		f = found(CertificateDue, object, message)
		f.Remedy = renewHTTPS
	default: // also a state of a later release
		f = found(CertificateFailing, object, message)
	}
	return f.about(t.Host + " " + t.Name)
}
