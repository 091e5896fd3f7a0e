package plane

import (
	"context"
	"fmt"
	"slices"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/eventpruner"
	"github.com/keelson-dev/keelson/internal/plane/storagequota"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// minStorageQuota is about the space that the built-in objects take. Less is probably a mistake in the unit.
const minStorageQuota = 1 << 20

// startQuota sets the storage quota, once the API server is ready, and keeps it current.
func (c *Core) startQuota(api *rungroup.Group) error {
	offer := c.offer
	offer.ResourceQuotas = c.Serves("resourcequotas")
	if status, _ := c.Store.Status(context.Background()); status.QuotaBytes > 0 && offer.Bytes == 0 { // the application has chosen a limit
		offer.Bytes = -1
	}
	keeper, err := storagequota.New(c.Store, quotaServer{c.Server}, offer, c.log.Named("quota"))
	if err != nil {
		return err
	}
	if c.member != nil && c.member.Joining { // as a voter, it would lower the quota to less than the data
		if err := keeper.CheckJoin(); err != nil {
			return fmt.Errorf("Join: %w", err)
		}
	}
	if c.Metrics != nil {
		for _, gauge := range keeper.Metrics() {
			if err := c.Metrics.Register(gauge); err != nil {
				return fmt.Errorf("register the storage quota's metrics: %w", err)
			}
			c.Defer(func() error {
				c.Metrics.Unregister(gauge)
				return nil
			})
		}
	}
	c.quota.Store(keeper)
	if c.cfg.DataDir != "" || c.Store.Name() != "" { // otherwise there is no restart and no other member
		api.Go("storage quota", keeper.Run)
	}
	return nil
}

func (c *Core) quotaHealth() error {
	if keeper := c.quota.Load(); keeper != nil {
		return keeper.Health()
	}
	return nil
}

// membersWithoutQuotas returns the other members that do not serve ResourceQuotas, or whose release does not count units in them.
func (c *Core) membersWithoutQuotas() []string {
	return slices.DeleteFunc(c.otherMembers(), func(name string) bool { return storagequota.OfferOf(c.Store, name).ResourceQuotas })
}

// storageUsage is for data that is written on behalf of tenants without going through the API server.
func (c *Core) storageUsage() (used, quota int64) {
	keeper := c.quota.Load()
	if keeper == nil {
		return 0, 0
	}
	return keeper.Used(), keeper.Quota()
}

// addEventPruner keeps the events within their lifetime and their share of the quota, unless they are to be kept forever.
func (c *Core) addEventPruner(m *controller.Manager) {
	if c.eventTTL < 0 || !c.Serves("events") {
		return
	}
	quota := func() int64 {
		if keeper := c.quota.Load(); keeper != nil {
			return keeper.Quota()
		}
		return 0
	}
	m.Add(&eventpruner.Pruner{Client: m.Client(), TTL: c.eventTTL, Quota: quota, Log: c.log.Named("events")})
}

// quotaServer implements storagequota.Server.
type quotaServer struct{ *apiserver.Server }

func (s quotaServer) SetStorageQuotaSource(source string) {
	private.Of(s.Server).QuotaSource.Store(&source)
}

// storageStatus returns the use of the storage quota.
func (c *Core) storageStatus() *adminapi.Storage {
	status := &adminapi.Storage{UsedBytes: c.Server.StorageUsed()}
	if keeper := c.quota.Load(); keeper != nil {
		status.QuotaBytes, status.LimitedBy = keeper.Quota(), keeper.LimitedBy()
	}
	return status
}
