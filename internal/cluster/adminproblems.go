package cluster

import (
	"net/http"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/internal/adminapi"
)

// serveProblems serves every authenticated user.
func (c *Core) serveProblems(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	list := adminapi.ProblemList{Current: []adminapi.Problem{}, Ended: []adminapi.Problem{}}
	err := c.Health()
	if err == nil || r.URL.Query().Has("name") {
		return list, nil
	}
	visible := c.allows(r.Context(), authz.Attributes{User: user, Verb: "get", Path: adminapi.StatusPath})
	for line := range strings.SplitSeq(err.Error(), "\n") {
		if !visible {
			list.Hidden.Add(adminapi.Failure)
			continue
		}
		list.Current = append(list.Current, adminapi.Problem{
			Cause: "ComponentFailing", Severity: adminapi.Failure, Message: line, Remedy: "see the server's log", Since: time.Now(),
		})
	}
	return list, nil
}
