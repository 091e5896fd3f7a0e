package gateway

import (
	"context"
	"encoding/json"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/conn/urgent"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// rejectedReportPause is the pause after a report that the user may not send, or that a member of an earlier release does not support.
const rejectedReportPause = time.Minute

// reporter tells the control plane about a Gateway's requests. Only requests schedule a report, and no goroutine waits for it, so a
// gateway that is never closed leaves nothing behind. No request waits for a report, and one that fails is dropped.
type reporter struct {
	client client.Client
	log    *zap.Logger
	views  *views

	source   string // see evidence.Report
	sequence atomic.Uint64

	served, failed atomic.Int64 // see evidence.Report.Own

	scheduled atomic.Bool // a report is due
	rejected  atomic.Bool // the latest report was rejected, so comparing templates is pointless

	mu       sync.Mutex
	cancel   func()    // stops the latest report; may be nil
	resumeAt time.Time // see rejectedReportPause
}

// count counts a request that has ended for the gateway itself.
func (r *reporter) count(failed bool) {
	if failed {
		r.failed.Add(1)
	} else {
		r.served.Add(1)
	}
	r.schedule()
}

// schedule schedules a report, unless one is due.
func (r *reporter) schedule() {
	if r.scheduled.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.scheduled.Swap(true) {
		return
	}
	ctx, cancel := context.WithCancel(urgent.MarkOptional(context.Background()))
	timer := time.AfterFunc(gatewayapi.ReportInterval, func() {
		defer cancel()
		r.send(ctx)
	})
	r.cancel = func() {
		cancel()
		if timer.Stop() {
			r.scheduled.Store(false)
		}
	}
}

// collect returns the results since the last report, split into as many reports as needed.
func (r *reporter) collect() (reports []*evidence.Report) {
	const maxBytes = gatewayapi.MaxReportBytes - 1<<10
	size := maxBytes
	begin := func(own evidence.Counts) {
		reports = append(reports, &evidence.Report{Source: r.source, Sequence: r.sequence.Add(1), Kind: r.views.units.String(), Own: own})
	}
	if own := (evidence.Counts{Served: r.served.Swap(0), Failed: r.failed.Swap(0)}); own.Total() > 0 {
		size = 0
		begin(own)
	}

	r.views.bySet.Range(func(_, found any) bool {
		set, more := found.(*view).collect(time.Now())
		if more {
			r.schedule()
		}
		if len(set.Rows)+len(set.Avoided) == 0 {
			return true
		}
		encoded, _ := json.Marshal(set) // never fails
		if size += len(encoded) + 1; size > maxBytes {
			size = len(encoded)
			begin(evidence.Counts{})
		}
		last := reports[len(reports)-1]
		last.Sets = append(last.Sets, set)
		return true
	})
	return reports
}

func (r *reporter) send(ctx context.Context) {
	r.mu.Lock()
	paused := time.Now().Before(r.resumeAt)
	r.scheduled.Store(false) // before collect, so that each request is in this report or schedules the next
	r.mu.Unlock()
	reports := r.collect()
	if paused {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, gatewayapi.ReportInterval)
	defer cancel()
	for _, report := range reports {
		err := gatewayapi.Send(ctx, r.client, &gatewayapi.Report{Requests: report})
		r.rejected.Store(isRejected(err))
		if isRejected(err) {
			r.mu.Lock()
			r.resumeAt = time.Now().Add(rejectedReportPause)
			r.mu.Unlock()
		}
		if err != nil {
			r.log.Debug("cannot report to the control plane", zap.Error(err))
			return
		}
	}
}

// close drops the report that is due. A later request schedules another.
func (r *reporter) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cancel != nil {
		r.cancel()
	}
}

// isRejected reports whether a member accepts no reports from this user, or none at all.
func isRejected(err error) bool { return apierrors.IsForbidden(err) || apierrors.IsNotFound(err) }
