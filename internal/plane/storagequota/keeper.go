package storagequota

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/store"
)

const (
	keyPrefix   = "/keelson/quota/"
	floorKey    = keyPrefix + "floor"
	offerPrefix = keyPrefix + "members/"

	interval     = 2 * time.Second
	writeTimeout = 10 * time.Second
)

// Server enforces a quota.
type Server interface {
	SetStorageQuota(bytes int64)
	SetStorageQuotaSource(source string)
	StorageUsed() int64
}

// Keeper keeps one member's offer published, and its server's quota current.
type Keeper struct {
	store  *store.Store
	server Server
	own    Offer
	log    *zap.Logger

	existing int64 // the size of the data at the start
	quota    atomic.Int64
	voters   []Offer // this member's offer first; owned by Run once it is called

	limiters atomic.Pointer[[]string] // see LimitedBy
}

// New sets the quota of a server, which must be ready. It does not wait for other members.
func New(s *store.Store, server Server, own Offer, log *zap.Logger) (*Keeper, error) {
	k := &Keeper{store: s, server: server, own: own, log: log, existing: server.StorageUsed()}
	if _, err := k.apply(); err != nil {
		return nil, fmt.Errorf("read the storage quota: %w", err)
	}
	return k, nil
}

// Run publishes the offer and follows the other members until ctx is canceled.
func (k *Keeper) Run(ctx context.Context) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		txn, err := k.apply()
		if err == nil && len(txn.Then) > 0 {
			writing, cancel := context.WithTimeout(ctx, writeTimeout)
			_, err = k.store.Txn(writing, txn)
			cancel()
		}
		if err != nil { // Health reports a store without quorum or disk space
			k.log.Debug("cannot update the storage quota", zap.Error(err))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// apply sets the server's quota from this member's copy of the store, and returns the writes that the member has to make.
func (k *Keeper) apply() (store.Txn, error) {
	view, err := k.store.SerializableView()
	if err != nil {
		return store.Txn{}, err
	}
	status, err := k.store.Status(context.Background()) // after the view: a member is in the configuration before it can write its offer
	if err != nil {
		return store.Txn{}, err
	}
	self := cmp.Or(status.Name, store.FirstMember)
	voters, names := []Offer{k.own}, []string{self}
	silent := []string{self}
	for _, m := range status.Members {
		if cmp.Or(m.Name, self) == self {
			continue
		}
		var offer Offer
		if kv, _ := view.Get([]byte(offerPrefix + m.Name)); json.Unmarshal(kv.Value, &offer) != nil || offer.Memory <= 0 {
			silent = append(silent, m.Name)
		} else if m.Voter {
			voters, names = append(voters, offer), append(names, m.Name)
		}
	}
	var f floor
	used := k.server.StorageUsed()
	stored, _ := view.Get([]byte(floorKey))
	if json.Unmarshal(stored.Value, &f) != nil {
		f = floor{Awaited: silent}
	}
	if slices.Contains(f.Awaited, self) {
		used = k.existing // or the floor would follow the data for as long as it cannot be written
	}
	f = f.next(self, used, smallestMemory(voters))
	k.limiters.Store(new(limiters(names, voters, f)))
	k.set(quota(voters, f), voters)

	txn := store.Txn{
		Compares:   []store.Compare{{Key: []byte(floorKey), Target: store.CompareMod, Op: store.Equal, Number: stored.ModRevision}},
		Then:       slices.Concat(update(view, floorKey, f), update(view, offerPrefix+self, k.own)),
		UseReserve: true,
	}
	if status.Leader {
		txn.Then = append(txn.Then, deleteFormer(view, self, status.Members)...)
	}
	return txn, nil
}

func (k *Keeper) set(quota int64, voters []Offer) {
	k.voters = voters
	k.server.SetStorageQuota(quota)
	k.server.SetStorageQuotaSource(k.source())
	if before := k.quota.Swap(quota); before != quota {
		k.log.Info("set the storage quota", zap.Int64("quotaBytes", quota), zap.Int64("usedBytes", k.server.StorageUsed()),
			zap.Int64("smallestMemoryLimitBytes", smallestMemory(voters)))
	}
}

// OfferOf returns the offer that a member has published, as far as this member knows, or the zero value.
func OfferOf(s *store.Store, member string) (offer Offer) {
	if view, err := s.SerializableView(); err == nil {
		kv, _ := view.Get([]byte(offerPrefix + member))
		_ = json.Unmarshal(kv.Value, &offer) // it may have published nothing
	}
	return offer
}

// update returns the operation that stores a value, unless the key has it.
func update(view store.View, key string, value any) []store.Op {
	encoded, _ := json.Marshal(value) // numbers and strings
	if kv, _ := view.Get([]byte(key)); bytes.Equal(kv.Value, encoded) {
		return nil
	}
	return []store.Op{{Put: &store.PutRequest{Key: []byte(key), Value: encoded}}}
}

// deleteFormer returns the operations that delete the offers of former members.
func deleteFormer(view store.View, self string, members []store.MemberStatus) (ops []store.Op) {
	offers, _ := view.Range(store.RangeRequest{Key: []byte(offerPrefix), End: store.PrefixEnd([]byte(offerPrefix))}) // at its own revision
	for _, kv := range offers.KVs {
		name := strings.TrimPrefix(string(kv.Key), offerPrefix)
		if name != self && !slices.ContainsFunc(members, func(m store.MemberStatus) bool { return m.Name == name }) {
			ops = append(ops, store.Op{Delete: &store.DeleteRequest{Key: kv.Key}})
		}
	}
	return ops
}

// CheckJoin returns an error if this member is too small to become a voter. Call it before Run.
func (k *Keeper) CheckJoin() error {
	return checkJoiner(k.own, k.voters[1:], k.existing)
}

// Used returns the bytes that count against the quota.
func (k *Keeper) Used() int64 { return k.server.StorageUsed() }

// Quota returns the cluster's quota in bytes, or 0 if it has none.
func (k *Keeper) Quota() int64 { return k.quota.Load() }

// LimitedBy returns the members that set the quota, or nil if all allow the same. A member counts while it is down.
func (k *Keeper) LimitedBy() []string { return *k.limiters.Load() }

func (k *Keeper) source() string {
	switch names := k.LimitedBy(); len(names) {
	case 0:
		return ""
	case 1:
		return "the member " + names[0] + ", until it restarts with a larger one or is removed"
	default:
		return "the members " + strings.Join(names, " and ") + ", until they restart with a larger one or are removed"
	}
}

// Health returns an error when 80% of the quota is used.
func (k *Keeper) Health() error {
	used, quota := k.server.StorageUsed(), k.quota.Load()
	if quota == 0 || used < quota/10*8 {
		return nil
	}
	usage := fmt.Sprintf("%d of %d bytes are used", used, quota)
	if source := k.source(); source != "" {
		usage += "; the quota is set by " + source
	}
	return fmt.Errorf("storage quota: %s: delete objects, give every control plane more memory, or raise Config.StorageQuota", usage)
}

// Metrics returns the gauges of docs/metrics.md.
func (k *Keeper) Metrics() []prometheus.Collector {
	gauge := func(name, help string, value func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 { return float64(value()) })
	}
	return []prometheus.Collector{
		gauge("keelson_storage_quota_bytes", "The cluster's storage quota; 0 if it has none.", k.quota.Load),
		gauge("keelson_storage_used_bytes", "The estimated memory of the cluster's data, which the quota limits.", k.server.StorageUsed),
	}
}
