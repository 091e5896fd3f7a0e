package cluster

import (
	"net/http"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// serveCharts counts only the units that the user may list.
func (c *Core) serveCharts(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	namespace := r.URL.Query().Get("namespace")
	return c.agents.Charts(namespace, func(k *kind.Kind) bool {
		return (k.Namespaced || namespace == "") && c.allows(r.Context(), attributes(user, "list", k, namespace, ""))
	}), nil
}
