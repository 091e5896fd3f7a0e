package plane

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/backup"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/store"
)

// listPatience is how long a status request waits for the backup storage.
const listPatience = 5 * time.Second

func (c *Core) serveStatus(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	a := authz.Attributes{User: user, Verb: "get", Path: adminapi.StatusPath}
	if err := c.require(r, a, "a ClusterRole with the verb get and this path in nonResourceURLs"); err != nil {
		return nil, err
	}
	members, err := c.Members(r.Context())
	if err != nil {
		return nil, err
	}
	status := adminapi.Status{
		Member: c.memberName(), Storage: &adminapi.Storage{UsedBytes: c.Server.StorageUsed()},
		Backups: c.backupStatus(r.Context()), Certificates: c.certificates(), UnreportedAgents: c.agents.Unreported(),
	}
	status.HeldRuns, status.HeldStarts = c.agents.RestoreHolds(r.Context())
	status.Gateways = c.listGateways(r.Context())
	status.Founders = membership.Founders(r.Context(), c.Store)
	for _, m := range members {
		status.Members = append(status.Members, adminapi.Member(m))
	}
	if keeper := c.quota.Load(); keeper != nil {
		status.Storage.QuotaBytes, status.Storage.LimitedBy = keeper.Quota(), keeper.LimitedBy()
	}
	status.CARotation, _ = c.Credentials.Rotation()
	status.Problems = linesOf(c.Health())
	return status, nil
}

func (c *Core) certificates() (all []adminapi.Certificate) {
	if c.Credentials == nil {
		return nil
	}
	c.Credentials.Expiries(func(name string, at time.Time, due bool) {
		all = append(all, adminapi.Certificate{Name: name, Expires: at.UTC(), Due: due})
	})
	slices.SortFunc(all, func(a, b adminapi.Certificate) int { return strings.Compare(a.Name, b.Name) })
	return all
}

func (c *Core) memberName() string { return cmp.Or(c.Store.Name(), store.FirstMember) }

// backupStatus returns nil without scheduled backups.
func (c *Core) backupStatus(ctx context.Context) *adminapi.Backups {
	schedule, err := c.backupSchedule(ctx)
	if err != nil {
		return nil
	}
	inspecting, cancel := context.WithTimeout(ctx, listPatience)
	defer cancel()
	state, err := schedule.Inspect(inspecting) // this also updates Health
	if err != nil {
		state = backup.State{Failure: err}
	}
	status := statusOf(schedule, state)
	if ctx.Err() == nil {
		c.backups.status.Store(status)
	}
	return status
}

func statusOf(schedule *backup.Schedule, state backup.State) *adminapi.Backups {
	status := &adminapi.Backups{}
	status.Every.Duration = schedule.Every
	if listed := state.Lineage != nil; listed {
		status.Last, status.Newest, status.Cluster = state.Newest.Time, state.Newest.Name, state.Lineage[len(state.Lineage)-1]
	} else if state.Failure != nil {
		status.Error = state.Failure.Error()
	}
	return status
}
