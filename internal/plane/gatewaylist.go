package plane

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// serveGatewayList serves a part of the status that is cheap enough for each refresh of a dashboard.
func (c *Core) serveGatewayList(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	var list adminapi.List[adminapi.Gateway]
	if c.allows(r.Context(), authz.Attributes{User: user, Verb: "get", Path: adminapi.StatusPath}) {
		list.Items = c.listGateways(r.Context())
	}
	return list, nil
}

// listGateways returns the gateways that have a record, and those that were seen with a kubeconfig, sorted by name. It needs no quorum.
func (c *Core) listGateways(ctx context.Context) (all []adminapi.Gateway) {
	if len(c.cfg.Agents) == 0 || c.Credentials == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, factTimeout)
	defer cancel()
	byUser := map[string]adminapi.Gateway{}
	for _, lease := range c.gatewayLeases(ctx) {
		if r := gatewayapi.RecordOf(lease); r.State != "" {
			user := gatewayapi.UserPrefix + r.Name
			byUser[user] = adminapi.Gateway{Name: r.Name, User: user, State: string(r.State), Since: r.Since.UTC()}
		}
	}
	certificates, _ := c.Credentials.GatewayCertificates(ctx) // Health reports a store that has stopped
	for _, cert := range certificates {
		g, hasRecord := byUser[cert.User]
		if hasRecord || !strings.HasPrefix(cert.User, gatewayapi.UserPrefix) {
			g.Name, g.User = cmp.Or(g.Name, cert.User), cert.User
			g.Expires, g.Due, g.Rejected = cert.Expires, cert.Due, cert.Rejected
			byUser[cert.User] = g
		}
	}
	for _, g := range byUser {
		all = append(all, g)
	}
	slices.SortFunc(all, func(a, b adminapi.Gateway) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.User, b.User))
	})
	return all
}

// gatewayLeases includes the records of gateways. The leader calls it regularly, so it does not scan the Leases of all agents.
func (c *Core) gatewayLeases(ctx context.Context) []*coordinationv1.Lease {
	if t := c.term.Load(); t != nil && c.leads(t) {
		return t.gateways.Records(ctx)
	}
	leases := client.For(c.As("apiserver"), kind.Lease)
	page, _ := leases.List(ctx, client.InNamespace(gatewayapi.RecordNamespace), client.Cached()) // fails only if the server has stopped
	return page.Items
}

// gatewaysWaitingForCA returns the users of the gateways that depend on the previous CA, except those whose record was deleted.
func (c *Core) gatewaysWaitingForCA(ctx context.Context) (waiting []string, _ error) {
	users, err := c.Credentials.WaitingGateways(ctx)
	if err != nil {
		return nil, err
	}
	for _, user := range users {
		if name, joined := strings.CutPrefix(user, gatewayapi.UserPrefix); joined {
			r, err := c.gatewayRecord(ctx, name)
			if err != nil {
				return nil, err
			}
			if r.State == "" {
				continue
			}
		}
		waiting = append(waiting, user)
	}
	return waiting, nil
}
