package agents

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

// Saved logs give way in time to avoid the warning at 80% of the quota. The newest stay, or a cluster that is crowded with other data would
// lose each log at once.
const (
	crowdedPercent  = 75 // of the quota
	evictedPercent  = 5  // further, so that the logs are not listed again for each new one
	newestPercent   = 5
	closedPercent   = 90 // beyond which no log is saved, so that logs which Units.Archive has yet to get cannot fill the store
	evictionPause   = 2 * time.Second
	fruitlessPause  = 10 * time.Second
	evictionsPerTxn = 100
)

// logEviction deletes the oldest saved logs while the storage quota is nearly used up.
type logEviction struct {
	*Pools
	log *zap.Logger
}

// evictableLog is the saved log of a unit.
type evictableLog struct {
	store.KV
	expiry *expiry
	unit   controller.Key
}

// Run implements controller.Runnable.
func (r logEviction) Run(ctx context.Context) error {
	for pause := evictionPause; rungroup.Sleep(ctx, pause); {
		pause = evictionPause
		used, quota := r.storage()
		percent := quota / 100
		if quota == 0 || used <= crowdedPercent*percent {
			continue
		}

		evicted, err := r.evict(ctx, used-(crowdedPercent-evictedPercent)*percent, newestPercent*percent)
		if evicted > 0 {
			r.log.Info("deleted the oldest saved logs, because the storage quota is nearly used up", zap.Int("logs", evicted))
		}
		if err != nil && ctx.Err() == nil {
			r.log.Warn("cannot delete saved logs; retrying", zap.Error(err))
		}
		if evicted == 0 {
			pause = fruitlessPause
		}
	}
	return nil
}

// evict deletes logs of about excess bytes, but leaves the newest kept bytes. A log that Units.Archive has yet to get is only requested.
func (r logEviction) evict(ctx context.Context, excess, kept int64) (evicted int, _ error) {
	logs, left := r.oldestFirst(ctx)
	var due []store.KV
	for _, log := range logs {
		size := int64(len(log.Value))
		if excess <= 0 || left-size < kept {
			break
		}
		excess, left = excess-size, left-size
		e := log.expiry
		switch unit, ok := e.units.Get(log.unit.Namespace, log.unit.Name); {
		case ok && e.status(unit).Ended() && e.awaitsArchive(unit):
			e.requestArchive(unit)
		case !ok || !e.owesAttempt(unit):
			due = append(due, log.KV)
		}
	}

	for batch := range slices.Chunk(due, evictionsPerTxn) {
		txn := store.Txn{UseReserve: true}
		for _, kv := range batch { // a new unit may take the name meanwhile
			txn.Compares = append(txn.Compares, store.Compare{Key: kv.Key, Target: store.CompareMod, Number: kv.ModRevision})
			txn.Then = append(txn.Then, store.Op{Delete: &store.DeleteRequest{Key: kv.Key}})
		}
		result, err := r.Store.Txn(ctx, txn)
		if err != nil {
			return evicted, err
		}
		if result.Succeeded {
			evicted += len(batch)
		}
	}
	return evicted, nil
}

// oldestFirst returns the saved logs of the units of all kinds, and their size.
func (r logEviction) oldestFirst(ctx context.Context) (logs []evictableLog, total int64) {
	for _, d := range r.declared {
		e := d.expiry.Load()
		if e == nil {
			continue
		}
		for _, slot := range logSlots {
			prefix := []byte(d.logPrefix(slot))
			found, _ := r.Store.Range(ctx, store.RangeRequest{Key: prefix, End: store.PrefixEnd(prefix), Serializable: true}) // tried again
			for _, kv := range found.KVs {
				namespace, name, _ := strings.Cut(string(kv.Key[len(prefix):]), "/")
				if unit, ok := e.units.Get(namespace, name); ok {
					logs = append(logs, evictableLog{KV: kv, expiry: e, unit: controller.KeyOf(unit)})
					total += int64(len(kv.Value))
				}
			}
		}
	}
	slices.SortFunc(logs, func(a, b evictableLog) int { return cmp.Compare(a.ModRevision, b.ModRevision) })
	return logs, total
}
