package gateway

import (
	"context"
	"errors"
	"net/http"
	"path"
	"time"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

// startingDelay is how long a request with Target.Starting still waits. That is enough to learn that its unit cannot be woken, or has
// become ready since the route read it.
const startingDelay = 250 * time.Millisecond

// errStarting means that Target.Starting responds.
var errStarting = &Error{Code: http.StatusServiceUnavailable, Message: "the unit is starting"}

// wakeUp is a dial that outlives the requests that caused it.
type wakeUp struct {
	done chan struct{}
	err  error // is set before done is closed
}

type wakeUpKey struct {
	unit types.UID
	port string
}

// wakeBriefly wakes Target.Unit, and returns nil if that becomes ready within startingDelay.
func (g *Gateway) wakeBriefly(e *exchange) error {
	target, w := e.target, &wakeUp{done: make(chan struct{})}
	key := wakeUpKey{unit: target.Unit.GetUID(), port: target.Port}
	if earlier, found := g.wakeUps.LoadOrStore(key, w); found {
		w = earlier.(*wakeUp)
	} else {
		ctx := context.WithoutCancel(e.request.Context())
		go func() {
			w.err = g.wakeUnit(ctx, &target)
			g.wakeUps.Delete(key)
			close(w.done)
		}()
	}
	select {
	case <-w.done:
		if !awaitsStart(w.err) {
			return w.err
		}
	case <-time.After(startingDelay):
	}
	return errStarting
}

// wakeUnit dials a unit, and counts as one waiting request meanwhile.
func (g *Gateway) wakeUnit(ctx context.Context, t *Target) error {
	release, err := g.waiting.takeAll(t.tenant(), t.Unit.GetUID())
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithTimeout(ctx, g.cfg.WaitTimeout)
	defer cancel()
	conn, err := g.open(ctx, t.Unit, t, nil)
	if err == nil {
		return conn.Close()
	}
	g.cfg.Logger.Warn("cannot wake a unit", zap.String("unit", path.Join(t.Unit.GetNamespace(), t.Unit.GetName())), zap.Error(err),
		logctx.Field(ctx))
	if ctx.Err() != nil {
		return errStarting
	}
	return err
}

// awaitsStart reports whether a request would wait after an error for a unit to become ready, and not for a machine or the control plane.
func awaitsStart(err error) bool {
	starts := errors.Is(err, errSlowSet) || errors.Is(err, errMoving)
	return isTransient(err) && (starts || errors.Is(err, errEmptySet) || errors.Is(err, errDraining))
}

// showsStarting reports whether Target.Starting takes over a request that would wait after an error.
func (e *exchange) showsStarting(err error, began time.Time) bool {
	return e.target.Starting != nil && awaitsStart(err) && time.Since(began) >= startingDelay
}
