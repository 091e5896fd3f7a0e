package adminserver

import (
	"net/http"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// serveDirectories returns the directories of the units that the user may list. Each member serves it from its own caches and tunnels.
func (u *Units) serveDirectories(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	if u.Pools == nil {
		return adminapi.List[adminapi.Directory]{}, nil
	}
	type scope struct {
		units     *kind.Kind
		namespace string
	}
	decided := map[scope]bool{}
	mayList := func(s scope) bool {
		if _, ok := decided[s]; !ok {
			decided[s] = u.allows(r.Context(), attributes(user, "list", s.units, s.namespace, ""))
		}
		return decided[s]
	}
	visible := func(units *kind.Kind, namespace string) bool {
		return mayList(scope{units: units}) || mayList(scope{units: units, namespace: namespace})
	}
	query := r.URL.Query()
	dirs, err := u.Pools.Directories(r.Context(), user, query.Get("resource"), query.Get("name"), visible)
	return adminapi.List[adminapi.Directory]{Items: dirs}, err
}
