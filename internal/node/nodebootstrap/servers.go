package nodebootstrap

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// serversInterval is how often a machine looks for control planes without having been told of a change.
const serversInterval = 30 * time.Second

// Servers returns the URLs of the control planes in the Endpoints of the kubernetes Service, except those on loopback.
func Servers(ctx context.Context, c client.Client) ([]string, error) {
	urls, _, err := fetchServers(ctx, c)
	return urls, err
}

// fetchServers is like Servers, and also returns the version, as in agentapi.Acknowledgment.
func fetchServers(ctx context.Context, c client.Client) (urls []string, version string, err error) {
	e, err := client.For(c, kind.Endpoints).Get(ctx, metav1.NamespaceDefault, "kubernetes")
	if err != nil {
		return nil, "0", client.IgnoreNotFound(err)
	}
	return serversOf(e), e.ResourceVersion, nil
}

func serversOf(e *corev1.Endpoints) []string {
	var out []string
	for _, s := range e.Subsets {
		for _, port := range s.Ports {
			for _, a := range s.Addresses {
				if ip, err := netip.ParseAddr(a.IP); err == nil && !ip.IsLoopback() {
					out = append(out, "https://"+netip.AddrPortFrom(ip, uint16(port.Port)).String())
				}
			}
		}
	}
	return out
}

// maxServers bounds how many control planes a node remembers.
const maxServers = 16

// followServers tells the client about the control planes and saves them for the next start. Control planes that have left the Service stay
// at the end of the list: one that was only down may be the only one left later.
func (id *Identity) followServers(ctx context.Context) error {
	known, applied := id.savedServers(), false
	for {
		live, version, err := fetchServers(ctx, id.Client)
		if len(live) > 0 {
			id.members.Store(int64(len(live)))
			all := append(live, slices.DeleteFunc(slices.Clone(known), func(s string) bool { return slices.Contains(live, s) })...)
			all = all[:min(len(all), max(maxServers, len(live)))]
			if !applied || !slices.Equal(all, known) {
				ordered := slices.Concat(id.ordered(live), all[len(live):])
				for _, c := range id.clients {
					err = errors.Join(err, c.SetServers(ordered...))
				}
				err = errors.Join(err, files.Replace(id.dir, serversFile, []byte(strings.Join(all, "\n")+"\n"), 0o600))
				known, applied = all, err == nil
			}
		}
		if err != nil && ctx.Err() == nil {
			id.cfg.Logger.Info("cannot update the list of control planes", zap.Error(err))
		}
		if !id.awaitPoll(ctx, serversInterval, id.pollServers, func(a *announcement) bool { return err == nil && a.servers == version }) {
			return nil
		}
	}
}

// watchServers tells followServers of each change. If an administrator has withdrawn the permission to watch, its polls remain.
func (id *Identity) watchServers(ctx context.Context) error {
	endpoints := controller.NewInformer(id.Client, kind.Endpoints, controller.InformerConfig{
		Namespace: metav1.NamespaceDefault, FieldSelector: "metadata.name=kubernetes",
	})
	endpoints.OnChange(func(_, _ *corev1.Endpoints) { rungroup.Notify(id.pollServers) })
	return endpoints.Run(ctx)
}

// CanFailOver reports whether several control planes are configured or have been discovered.
func (id *Identity) CanFailOver() bool {
	return len(id.cfg.Servers) > 1 || id.members.Load() > 1
}

// savedServers returns the control planes that an earlier run saw. The list is only a cache: unreadable entries are omitted.
func (id *Identity) savedServers() []string {
	saved, _ := id.dir.ReadFile(serversFile)
	return slices.DeleteFunc(strings.Fields(string(saved)), func(url string) bool {
		address, ok := strings.CutPrefix(url, "https://")
		_, err := netip.ParseAddrPort(address)
		return !ok || err != nil
	})
}
