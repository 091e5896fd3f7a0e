package command

import (
	"context"
	"net/url"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	firstDiscovery    = 2 * time.Second // a short command needs none
	discoveryInterval = 30 * time.Second
	maxKnownMembers   = 16
)

// followMembers tells the client of a long-running command about the members, until ctx is canceled or the user may not read them. A
// client that was given only a load balancer stays with it, since the members may be out of its reach.
func (r *remote) followMembers(ctx context.Context) {
	configured := append([]string{r.config.Server}, r.config.Servers...)
	direct := len(configured) > 1
	var known []string
	for pause := firstDiscovery; rungroup.Sleep(ctx, pause); pause = discoveryInterval {
		live, err := nodebootstrap.Servers(ctx, r.client.Client) // without the warning that Endpoints is deprecated
		if apierrors.IsForbidden(err) {
			return
		}
		if direct = direct || slices.Contains(live, r.config.Server); !direct {
			continue
		}
		absent := slices.DeleteFunc(known, func(member string) bool { return slices.Contains(live, member) }) // they may only be down
		known = slices.Concat(live, absent[:min(len(absent), maxKnownMembers)])
		_ = r.client.SetServers(slices.Concat(live, configured, known)...) // fails only for a URL with a path, which is a proxy's
	}
}

// otherMembers returns the members that a new kubeconfig names in addition to this command's server.
func (r *remote) otherMembers(members []string) []string {
	if used, err := url.Parse(r.config.Server); err != nil || used.Scheme != "https" || len(used.Path) > 1 {
		return nil // a proxy's URL, which a client cannot combine with others
	}
	return slices.DeleteFunc(members, func(member string) bool { return member == r.config.Server })
}
