package gateway

import (
	"errors"
	"net/http"
	"path"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	// A request is retried after a pause that doubles each time.
	minPause = 50 * time.Millisecond
	maxPause = 500 * time.Millisecond

	// maxDrainWait limits the time that draining units add to Config.WaitTimeout, in case a unit never stops.
	maxDrainWait = 5 * time.Minute
)

// exchange is a request and its response.
type exchange struct {
	response http.ResponseWriter
	request  *http.Request
	target   Target
	search   *search       // nil unless the target is a set
	http2    bool          // to the unit
	body     *trackedBody  // nil before the first attempt, and for a request without a body
	unit     kind.Instance // of the latest attempt, or else Target.Unit
	member   string        // the member of that attempt; empty in a member's process
	stopping bool          // that attempt has failed after the agent had announced a stop
	fault    *Error        // set if the request itself has made that attempt fail
	repeated bool          // a unit may have received it, and it is being sent once more

	reply *http.Response // of the unit, once it has begun
	grpc  *grpcBody      // its body, if it is that of a gRPC call

	access *accessRecord // nil without an access log

	meter   meter
	refusal *Error  // the response, if no unit has sent it
	denied  bool    // the route has returned an Error
	err     error   // why no unit responds, if none does
	outcome outcome // of the latest attempt, unless the gateway responds itself

	waitTimeout time.Duration
	deadline    time.Time // for getting a connection
	pause       time.Duration
	drainWait   time.Duration // what was added to the deadline
}

// serveUnit serves a request for Target.Unit. While that unit starts, the request waits in its dial.
func (g *Gateway) serveUnit(e *exchange) (err error) {
	unit := e.target.Unit
	status := g.status(unit)
	stage := stageOf(status)
	if stage == ended || stage == suspended || stage == lost {
		return unavailability(stage, status)
	}
	if err := g.requests.units.take(unit.GetUID()); err != nil {
		return err
	}
	defer g.requests.units.release(unit.GetUID())
	if stage != ready && e.target.Starting != nil {
		if err := g.wakeBriefly(e); err != nil {
			return err
		}
	}
	var stopWaiting func()
	if stage != ready {
		if stopWaiting, err = g.waiting.takeAll(e.target.tenant(), unit.GetUID()); err != nil {
			return err
		}
		defer stopWaiting()
	}
	for {
		previous := err
		a := &attempt{exchange: e, unit: unit, connected: stopWaiting}
		g.forward(a)
		if err = a.err; a.grantRepeat() {
			continue
		}
		if previous != nil && errors.Is(err, errSlowDial) { // the deadline merely cut the last dial short
			return previous
		}
		isRetriable := isTransient(err) && e.undelivered(err) && unit.GetDeletionTimestamp() == nil
		if !isRetriable || !e.wait(err, nil) {
			return err
		}
	}
}

// undelivered reports whether a request may be retried after an error.
func (e *exchange) undelivered(err error) bool {
	if e.fault != nil || errors.Is(err, errRewritten) { // which is no fault of the unit
		return false
	}
	_, rejected := errors.AsType[*Error](err) // before or by a dial; a broken connection gives another error
	return rejected && e.canResend() && e.hasTime()
}

func (e *exchange) canResend() bool {
	return e.request.Context().Err() == nil && (e.body == nil || !e.body.begun.Load())
}

func (e *exchange) hasTime() bool {
	return e.request.Context().Err() == nil && time.Now().Before(e.deadline)
}

// wait pauses a request after a transient failure, at most until changed is closed. It reports whether to retry.
func (e *exchange) wait(why error, changed <-chan struct{}) bool {
	began := time.Now()
	e.pause = min(max(minPause, 2*e.pause), maxPause)
	pause, free := e.pause, errors.Is(why, errDraining) && e.drainWait < maxDrainWait
	if !free {
		pause = min(pause, time.Until(e.deadline))
	}
	select {
	case <-time.After(pause):
	case <-changed:
	case <-e.request.Context().Done():
	}
	if free {
		waited := time.Since(began)
		e.deadline, e.drainWait = e.deadline.Add(waited), e.drainWait+waited
	}
	return e.hasTime()
}

// nameOf returns the unit's name, or "" for nil.
func nameOf(unit kind.Instance) string {
	if unit == nil {
		return ""
	}
	return path.Join(unit.GetNamespace(), unit.GetName())
}

// closeIfUnread closes an HTTP/1 connection after a response that begins before the request's body has been read. In full duplex, net/http
// might otherwise mistake the rest of the body for the next request.
func (e *exchange) closeIfUnread(response http.Header) {
	if e.request.ProtoMajor == 1 && e.body != nil && !e.body.finished.Load() {
		response.Set("Connection", "close")
	}
}
