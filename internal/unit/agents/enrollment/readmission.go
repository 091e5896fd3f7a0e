package enrollment

import (
	"context"
	"maps"
	"net/http"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

const (
	// backdating is how long before its signature a certificate of package pki becomes valid.
	backdating = 5 * time.Minute

	// unadmittedExtra holds why an agent has not been given its name back yet. An authenticator's error would tell it that it is revoked.
	unadmittedExtra = "agent.keelson.dev/not-readmitted"
)

// Readmitting wraps the authenticator of client certificates, and repeats the enrollments that a restore has lost.
//
// Only the holder of a name gets certificates for it. So one that was signed before the restore, but after the stored holder had taken the
// name, proves a later enrollment. That is settled before the first request is authorized, since a denial makes an agent stop its units.
func (p *Registry) Readmitting(certificates authn.Authenticator) authn.Authenticator {
	return authn.Func(func(r *http.Request) (authn.User, bool, error) {
		user, ok, err := certificates.Authenticate(r)
		if !ok || err != nil || len(p.Pools) == 0 {
			return user, ok, err
		}
		id, _ := agentapi.Parse(user.Name, user.Groups)
		if pool := p.Pools[id.Resource]; pool != nil && p.RestoredCluster() != 0 {
			if err := pool.readmit(r.Context(), id, r.TLS.PeerCertificates[0].NotBefore.Add(backdating)); err != nil {
				extra := map[string][]string{unadmittedExtra: {err.Error()}}
				maps.Copy(extra, user.Extra)
				user.Extra = extra
			}
		}
		return user, true, nil
	})
}

// AwaitsReadmission returns why an agent should repeat a request for which it does not hold its name yet, or "".
func AwaitsReadmission(u *authn.User) string {
	if why := u.Extra[unadmittedExtra]; len(why) > 0 {
		return why[0]
	}
	return ""
}

func (p *Pool) readmit(ctx context.Context, id agentapi.ID, signed time.Time) error {
	outdated := func(lease *coordinationv1.Lease) bool {
		if fleet.Holder(lease) == id.Instance {
			return false
		}
		since := fleet.HeldSince(lease)
		return !since.IsZero() && signed.After(since)
	}
	lease, err := p.Leases().Get(ctx, agentapi.LeaseNamespace, id.Lease(), client.Cached())
	if err != nil || !outdated(lease) {
		return client.IgnoreNotFound(err)
	}
	if lost, err := p.PrecedesRestore(ctx, signed); !lost {
		return err
	}

	c := &candidate{pool: p, id: id, acquired: new(metav1.NewMicroTime(signed))}
	if c.lease, err = p.Leases().Get(ctx, agentapi.LeaseNamespace, id.Lease()); err != nil || !outdated(c.lease) {
		return client.IgnoreNotFound(err)
	}
	if c.object, err = client.For(p.Client, kind.Untyped(p.Kind)).Get(ctx, "", id.Name); client.IgnoreNotFound(err) != nil {
		return err
	}
	if c.returning = c.nameBelongsTo(id); c.replaces() {
		if err := p.EvictReserved(ctx, id); err != nil {
			return err
		}
	}
	_, err = client.Transact(context.WithValue(ctx, fleet.OwnWrite{}, true), p.Client, c.claim(nil)...)
	return err
}
