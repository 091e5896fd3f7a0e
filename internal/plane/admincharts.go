package plane

import (
	"context"
	"errors"
	"net/http"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// chartsQuery selects the units that charts count. Members of different releases exchange it.
type chartsQuery struct {
	Resources []string `json:"resources"`
	Namespace string   `json:"namespace,omitempty"` // empty means all
}

// serveCharts counts only the units that the user may list.
func (c *Core) serveCharts(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	q := chartsQuery{Namespace: r.URL.Query().Get("namespace")}
	for _, pool := range c.cfg.Agents {
		for _, units := range pool.Runs {
			k := units.Untyped().Kind.Kind()
			if (k.Namespaced || q.Namespace == "") && c.allows(r.Context(), attributes(user, "list", k, q.Namespace, "")) {
				q.Resources = append(q.Resources, k.String())
			}
		}
	}
	if len(q.Resources) == 0 {
		return adminapi.Charts{}, nil
	}
	charts, err := fromLeader(r.Context(), c, chartsPath, q, c.charts)
	if errors.Is(err, errNoList) { // an earlier release keeps no charts
		return adminapi.Charts{}, nil
	}
	return charts, err
}

func (c *Core) charts(_ context.Context, q chartsQuery) (adminapi.Charts, error) {
	return c.agents.Charts(q.Resources, q.Namespace), nil
}
