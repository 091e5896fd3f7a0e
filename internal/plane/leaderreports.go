package plane

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// fromLeader calls report if this member runs the controllers. Otherwise it asks the member that does, whose serveMember routes path to
// answer. The caller authorizes the request, since members can have different authorizers.
func fromLeader[Q, R any](ctx context.Context, c *Core, path string, q Q, report func(context.Context, Q) (R, error)) (R, error) {
	if c.leads(c.term.Load()) {
		return report(ctx, q)
	}
	var response R
	err := c.askLeader(ctx, path, q, &response)
	return response, err
}

// askLeader sends a query to the other member that runs the controllers, and decodes its response.
func (c *Core) askLeader(ctx context.Context, path string, q, into any) error {
	lease, err := client.For(c.As("apiserver"), kind.Lease).Get(ctx, "kube-system", LeaderLease, client.Cached())
	if err != nil || fleet.Holder(lease) == "" || fleet.Holder(lease) == c.Store.Name() {
		return errors.New("no member has begun to run them")
	}
	query, err := json.Marshal(q)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	return c.askMember(ctx, fleet.Holder(lease), path+"?"+url.Values{"query": {string(query)}}.Encode(), into)
}

// answer responds to askLeader.
func answer[Q, R any](c *Core, r *http.Request, report func(context.Context, Q) (R, error)) (any, error) {
	var q Q
	if err := json.Unmarshal([]byte(r.URL.Query().Get("query")), &q); err != nil {
		return nil, err
	}
	if !c.leads(c.term.Load()) {
		return nil, errors.New("this member does not run the controllers")
	}
	return report(r.Context(), q)
}
