package eventpruner

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/host/heapsize"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	defaultTTL = time.Hour // as in the API server
	interval   = 5 * time.Minute
	quotaShare = 8 // the events that are older than defaultTTL may take this part of the quota
	pageSize   = 1000
	batchSize  = 16 // of concurrent deletions
)

// Pruner deletes events periodically.
type Pruner struct {
	Client client.Client
	TTL    time.Duration // 0 means an hour
	Quota  func() int64  // the storage quota in bytes; 0 or less means none
	Log    *zap.Logger
}

// record holds the fields of an event that a Pruner needs.
type record struct {
	key     controller.Key
	version string
	changed time.Time
	bytes   int64
}

// Run returns nil when ctx is canceled.
func (p *Pruner) Run(ctx context.Context) error {
	failures := rungroup.NewFailures(p.Log)
	for rungroup.Sleep(ctx, interval) {
		if err := p.prune(ctx); ctx.Err() == nil {
			failures.Report("delete old events", err)
		}
	}
	return nil
}

// list returns the events that are older than the TTL, and those that only a longer TTL than the default has kept.
func (p *Pruner) list(ctx context.Context, now time.Time) (expired, old []record, err error) {
	for token := ""; ; {
		page, err := client.For(p.Client, kind.Event).List(ctx, client.Limit(pageSize), client.Continue(token))
		if err != nil {
			return nil, nil, err
		}
		for _, e := range page.Items {
			r := record{key: controller.KeyOf(e), version: e.ResourceVersion, changed: lastChange(e, now)}
			if age := now.Sub(r.changed); age > cmp.Or(p.TTL, defaultTTL) {
				expired = append(expired, r)
			} else if age > defaultTTL {
				r.bytes = heapsize.Of(e) + int64(e.Size()) // in the cache and in the store
				old = append(old, r)
			}
		}
		if token = page.Continue; token == "" {
			return expired, old, nil
		}
	}
}

func (p *Pruner) prune(ctx context.Context) error {
	events, now := client.For(p.Client, kind.Event), time.Now()
	expired, old, err := p.list(ctx, now)
	if err != nil {
		return err
	}
	excess := beyond(old, p.Quota()/quotaShare)
	if len(excess) > 0 {
		p.Log.Info("deleting the oldest events before their EventTTL, since they exceed their share of the storage quota",
			zap.Int("events", len(excess)), zap.Duration("age", now.Sub(excess[0].changed).Round(time.Second)))
	}
	var failure error // an event that cannot be deleted must not block the others
	for batch := range slices.Chunk(append(expired, excess...), batchSize) {
		err := controller.SideBySide(len(batch), func(i int) error {
			err := events.Delete(ctx, batch[i].key.Namespace, batch[i].key.Name, client.IfVersion(batch[i].version))
			if apierrors.IsConflict(err) { // it has occurred again
				return nil
			}
			return client.IgnoreNotFound(err)
		})
		if failure = cmp.Or(failure, err); ctx.Err() != nil {
			break
		}
	}
	return failure
}

// lastChange returns the latest time that an event has. Times from its reporter's clock do not count while they are in the future.
func lastChange(e *corev1.Event, now time.Time) time.Time {
	times := []time.Time{e.LastTimestamp.Time}
	if e.Series != nil {
		times = append(times, e.Series.LastObservedTime.Time)
	}
	for _, entry := range e.ManagedFields {
		if entry.Time != nil {
			times = append(times, entry.Time.Time)
		}
	}
	return slices.MaxFunc(append(slices.DeleteFunc(times, now.Before), e.CreationTimestamp.Time), time.Time.Compare)
}

// beyond returns the oldest records that do not fit a positive limit, the latest of them first.
func beyond(records []record, limit int64) []record {
	if limit <= 0 {
		return nil
	}
	slices.SortFunc(records, func(a, b record) int { return b.changed.Compare(a.changed) })
	for i, r := range records {
		if limit -= r.bytes; limit < 0 {
			return records[i:]
		}
	}
	return nil
}
