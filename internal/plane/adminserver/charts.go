package adminserver

import (
	"context"
	"errors"
	"net/http"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/membership"
)

// chartsQuery selects the units that charts count. Members of different releases exchange it.
type chartsQuery struct {
	Resources []string `json:"resources"`
	Namespace string   `json:"namespace,omitempty"` // empty means all
}

// serveCharts counts only the units that the user may list.
func (u *Units) serveCharts(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	q := chartsQuery{Namespace: r.URL.Query().Get("namespace")}
	for _, pool := range u.Agents {
		for _, units := range pool.Runs {
			k := units.Untyped().Kind.Kind()
			if (k.Namespaced || q.Namespace == "") && u.allows(r.Context(), attributes(user, "list", k, q.Namespace, "")) {
				q.Resources = append(q.Resources, k.String())
			}
		}
	}
	if len(q.Resources) == 0 {
		return adminapi.Charts{}, nil
	}
	charts, err := u.askCharts(r.Context(), q)
	if errors.Is(err, membership.ErrNotServed) { // an earlier release keeps no charts
		return adminapi.Charts{}, nil
	}
	return charts, err
}

func (u *Units) charts(_ context.Context, q chartsQuery) (adminapi.Charts, error) {
	return u.Pools.Charts(q.Resources, q.Namespace), nil
}
