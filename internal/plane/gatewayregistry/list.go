package gatewayregistry

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// List returns the gateways that have a record, and those that were seen with a kubeconfig, sorted by name. It needs no quorum.
func (g *Registry) List(ctx context.Context) (all []adminapi.Gateway) {
	if len(g.cfg.Agents) == 0 || g.cfg.Credentials == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()

	byUser := map[string]adminapi.Gateway{}
	for _, lease := range g.leases(ctx) {
		if r := gatewayapi.RecordOf(lease); r.State != "" {
			user := gatewayapi.UserPrefix + r.Name
			byUser[user] = adminapi.Gateway{Name: r.Name, User: user, State: string(r.State), Since: r.Since.UTC()}
		}
	}

	// A gateway that joined by token is listed only while it has a record, although its certificate lasts longer.
	certificates, _ := g.cfg.Credentials.GatewayCertificates(ctx) // Health reports a store that has stopped
	for _, cert := range certificates {
		gateway, hasRecord := byUser[cert.User]
		if hasRecord || !strings.HasPrefix(cert.User, gatewayapi.UserPrefix) {
			gateway.Name, gateway.User = cmp.Or(gateway.Name, cert.User), cert.User
			gateway.Expires, gateway.Due, gateway.Rejected = cert.Expires, cert.Due, cert.Rejected
			byUser[cert.User] = gateway
		}
	}

	for _, gateway := range byUser {
		all = append(all, gateway)
	}
	slices.SortFunc(all, func(a, b adminapi.Gateway) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.User, b.User))
	})
	return all
}

// leases includes the records of gateways. The leader calls it regularly, so it does not scan the Leases of all agents.
func (g *Registry) leases(ctx context.Context) []*coordinationv1.Lease {
	if g.leads() {
		return g.cfg.Monitor().Records(ctx)
	}
	leases := client.For(g.cfg.Client, kind.Lease)
	page, _ := leases.List(ctx, client.InNamespace(gatewayapi.RecordNamespace), client.Cached()) // fails only if the server has stopped
	return page.Items
}

// WaitingForCA returns the users of the gateways that depend on the previous CA, except those whose record was deleted.
func (g *Registry) WaitingForCA(ctx context.Context) (waiting []string, _ error) {
	users, err := g.cfg.Credentials.WaitingGateways(ctx)
	if err != nil {
		return nil, err
	}
	for _, user := range users {
		if name, joined := strings.CutPrefix(user, gatewayapi.UserPrefix); joined {
			r, err := g.Record(ctx, name)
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

// Record returns a record without a State if the gateway has none.
func (g *Registry) Record(ctx context.Context, name string) (gatewayapi.Record, error) {
	lease, err := client.For(g.cfg.Client, kind.Lease).Get(ctx, gatewayapi.RecordNamespace, gatewayapi.LeaseName(name))
	if err != nil {
		return gatewayapi.Record{}, client.IgnoreNotFound(err)
	}
	return gatewayapi.RecordOf(lease), nil
}

// NameInUse returns why a token cannot have the certificate of a gateway's user, or "".
func (g *Registry) NameInUse(ctx context.Context, user string) (denial string) {
	for _, listed := range g.List(ctx) { // one whose certificate has expired or is revoked need not wait until it is lost
		if listed.User == user && listed.State == string(gatewayapi.Running) && time.Now().Before(listed.Expires) {
			return fmt.Sprintf("the cluster has a gateway %s, which is running: choose another name, or stop that gateway", listed.Name)
		}
	}
	return ""
}
