package dashboard

import (
	"cmp"
	"context"
	"slices"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// gatewayCard lists the gateways that are least healthy, on the overview.
type gatewayCard struct {
	Rows  []gatewayRow
	Total int
}

type gatewayRow struct {
	Name   string
	Health health
}

// gateways returns no rows for a viewer without the permission for status.
func (v *viewer) gateways(ctx context.Context) gatewayCard {
	var list adminapi.List[adminapi.Gateway]
	_ = v.report(ctx, adminapi.GatewaysPath, nil, &list) // the card is then left out

	var rows []gatewayRow
	for _, g := range list.Items {
		h := health{State: cmp.Or(g.State, "Not joined")} // nothing shows whether one with a kubeconfig runs
		if gatewayapi.State(g.State) == gatewayapi.Running && v.problems.known {
			h.Tone = good
		}
		rows = append(rows, gatewayRow{Name: g.Name, Health: h})
	}

	for _, found := range v.problems.Current {
		if found.Object.Resource != gatewayapi.Resource {
			continue
		}
		at := slices.IndexFunc(rows, func(r gatewayRow) bool { return r.Name == found.Object.Name })
		if at < 0 { // it runs in a member, so it is known only by its problems
			at, rows = len(rows), append(rows, gatewayRow{Name: found.Object.Name})
		}
		rows[at].Health = rows[at].Health.worse(healthOf(found))
	}

	slices.SortStableFunc(rows, func(a, b gatewayRow) int { return cmp.Compare(b.Health.Tone, a.Health.Tone) })
	return gatewayCard{Rows: rows[:min(len(rows), overviewRows)], Total: len(rows)}
}
