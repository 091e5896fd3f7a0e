package gateway

import (
	"errors"
	"net/http"
)

// statusAbandoned is what nginx logs for a request whose client has left before the response.
const statusAbandoned = 499

// The sources of a response.
const (
	fromUnit    = "unit"
	fromGateway = "gateway"
	fromRoute   = "route"
)

// outcome is the result of an exchange. The metrics, the log and the choice of units are all based on it.
type outcome struct {
	source string
	code   int  // the HTTP status, or the one that corresponds to a gRPC call's status
	broken bool // the response was cut short while its client was still connected
}

func (o outcome) failed() bool { return o.code >= http.StatusInternalServerError || o.broken }

func (o outcome) abandoned() bool { return o.source == fromGateway && o.code == statusAbandoned }

// complete reports whether a unit has responded, and has not broken off.
func (o outcome) complete() bool { return o.source == fromUnit && !o.broken }

// limited reports whether the request was refused at a limit of its tenant, its unit or its machine.
func (o outcome) limited() bool {
	return o.source == fromGateway && o.code == http.StatusTooManyRequests
}

// rejected reports whether the request has failed by its own fault.
func (o outcome) rejected() bool { return o.source == fromGateway && !o.failed() && !o.abandoned() }

// conclude returns the outcome of an attempt that is over. aborted means that the proxy could not copy the response's body.
func (a *attempt) conclude(aborted bool) outcome {
	clientLeft := a.request.Context().Err() != nil || a.client.gone
	switch {
	case a.isGRPCReset(a.err):
		status, _ := grpcStatusOf(a.err)
		if code := httpStatusOf(status); code != statusAbandoned {
			return outcome{source: fromUnit, code: code}
		}
		// At a call's deadline, both its client and its server cancel it. The outcome must not depend on which is first.
		return outcome{source: fromGateway, code: statusAbandoned}
	case a.err != nil && clientLeft:
		return outcome{source: fromGateway, code: statusAbandoned}
	case a.err != nil && a.fault != nil:
		return outcome{source: fromGateway, code: a.fault.Code}
	case a.err != nil, a.reply == nil:
		return outcome{source: fromGateway, code: http.StatusBadGateway}
	}
	endedByClient := clientLeft || a.fault != nil
	o := outcome{source: fromUnit, code: a.reply.StatusCode, broken: aborted && !endedByClient}
	if o.code != http.StatusOK || !isGRPC(a.reply.Header) {
		return o
	}
	if status := a.reply.Header.Get(grpcStatusHeader); status != "" {
		o.code = httpStatusOf(status)
	} else if !endedByClient { // which is how most streams end
		o.code = httpStatusOf(a.reply.Trailer.Get(grpcStatusHeader))
	}
	return o
}

// respond records a response that does not come from a unit.
func (e *exchange) respond(source string, code int) {
	e.outcome = outcome{source: source, code: code}
	e.meter.respond()
}

// finish counts and logs an exchange. It also logs a failure that occurred too late for the gateway to send an error response.
func (g *Gateway) finish(e *exchange) {
	switch body := e.grpc; {
	case e.outcome.broken:
		g.logFailure(e, e.outcome.code, errors.New("the response broke off after it had begun"))
		_ = http.NewResponseController(e.response).Flush() // a client that has received nothing may repeat the request
	case e.outcome.failed() && body != nil && body.brokeOff():
		g.logFailure(e, e.outcome.code, body.err)
	}
	e.meter.end(e.outcome)

	countedForSet := e.search != nil && e.search.end(e.outcome)
	if !e.target.Uncounted {
		g.reporter.count(g.isOwnFailure(e, countedForSet))
	}
	g.logAccess(e) // last, since its writer may be slow
}

// isOwnFailure reports whether a request counts against the gateway. If no unit of a set is to be had, that counts only for the set.
func (g *Gateway) isOwnFailure(e *exchange, countedForSet bool) bool {
	switch o := e.outcome; {
	case o.source == fromUnit:
		return false
	case o.source == "": // unless Target.Starting has responded, the route has panicked
		return !errors.Is(e.err, errStarting)
	case o.limited(), errors.Is(e.err, g.waiting.total.full), errors.Is(e.err, errMisconfigured):
		return true
	default:
		return o.failed() && !countedForSet
	}
}
