package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// Error is a response with which a [Route] rejects or redirects a request.
type Error struct {
	// Code is the HTTP status, from 300 to 599. Any other means 500.
	Code int

	// Message is the body, as plain text. Empty means the name of the status.
	Message string

	// Header holds additional headers, such as WWW-Authenticate or Location. It may be nil.
	Header http.Header
}

// Error returns the status and the message.
func (e *Error) Error() string { return fmt.Sprintf("%d: %s", e.Code, e.text()) }

// ServeHTTP sends the response, for an application whose other handlers share the checks of its route.
func (e *Error) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	e.addHeaders(w.Header())
	http.Error(w, e.text(), e.status())
}

type errorKey struct{}

// ErrorOf returns the response that Config.ErrorHandler should write for r, or nil if r was not passed to an ErrorHandler. Its Code is
// valid, and its Header is nil, since the response already has those headers. Its Message can quote the request, so escape it in HTML.
func ErrorOf(r *http.Request) *Error {
	e, _ := r.Context().Value(errorKey{}).(*Error)
	return e
}

// send writes the response with a Config.ErrorHandler, which may be nil.
func (e *Error) send(w http.ResponseWriter, r *http.Request, handler http.Handler) {
	if handler == nil {
		e.ServeHTTP(w, r)
		return
	}
	e.addHeaders(w.Header())
	ctx := context.WithValue(r.Context(), errorKey{}, &Error{Code: e.status(), Message: e.text()})
	handler.ServeHTTP(w, r.WithContext(ctx))
}

func (e *Error) addHeaders(h http.Header) {
	for name, values := range e.Header {
		for _, value := range values {
			h.Add(name, value)
		}
	}
}

func (e *Error) status() int {
	if e.Code < http.StatusMultipleChoices || e.Code > 599 {
		return http.StatusInternalServerError
	}
	return e.Code
}

func (e *Error) text() string { return cmp.Or(e.Message, http.StatusText(e.Code)) }

// The gateway's own responses name no machine, user or other unit, since its clients are the application's tenants.
var (
	errRewritten     = &Error{Code: http.StatusBadRequest, Message: "the request's path or query is invalid for this route"}
	errHiddenHeader  = &Error{Code: http.StatusBadRequest, Message: "a needed header is named in Connection, or has two spellings"}
	errNoUnit        = &Error{Code: http.StatusNotFound}
	errNoPort        = &Error{Code: http.StatusNotFound, Message: "the unit has no such port"}
	errMisconfigured = &Error{Code: http.StatusInternalServerError, Message: "the gateway is misconfigured: see its log"}
	errBroken        = &Error{Code: http.StatusBadGateway, Message: "the unit has not sent a valid response"}
	errStopped       = &Error{Code: http.StatusBadGateway, Message: "the unit has stopped before it responded"}
	errRefused       = &Error{Code: http.StatusBadGateway, Message: "the unit accepts no connection at its port"}
	errTimedOut      = &Error{Code: http.StatusGatewayTimeout, Message: "the unit has not responded in time"}
	errEnded         = &Error{Code: http.StatusServiceUnavailable, Message: "the unit has ended"}
	errSuspended     = &Error{Code: http.StatusServiceUnavailable, Message: "the unit is suspended"}
	errUnrouted      = temporary(http.StatusServiceUnavailable, "the gateway cannot look up the unit")
	errUnreachable   = temporary(http.StatusServiceUnavailable, "the unit is not running, or cannot be reached")
	errEmptySet      = temporary(http.StatusServiceUnavailable, "the set has no ready unit")
	errNoUnits       = temporary(http.StatusServiceUnavailable, "the set has no units, or does not exist")
	errNoSet         = &Error{Code: http.StatusNotFound, Message: "the set does not exist"}
	errCut           = &Error{Code: http.StatusBadGateway, Message: "the connection to the unit's machine has broken"}
	errDraining      = temporary(http.StatusServiceUnavailable, "the unit is stopping")
	errNoAPI         = temporary(http.StatusServiceUnavailable, "the gateway cannot reach the control plane")
	errNoQuorum      = temporary(http.StatusServiceUnavailable, "the control plane has no quorum")
	errNoMachine     = temporary(http.StatusServiceUnavailable, "the unit's machine cannot be reached")
	errNotWoken      = temporary(http.StatusServiceUnavailable, "the unit cannot be woken")
	errSlowDial      = temporary(http.StatusServiceUnavailable, "no connection to the unit was established in time")
	errSlowSet       = temporary(http.StatusServiceUnavailable, "no unit of the set was ready in time")
	errMoving        = temporary(http.StatusServiceUnavailable, "the unit was not ready in time: its data is moving to another machine")
)

// The reasons for which a request to a set waits.
var (
	errNotListed   = transient(errNoAPI, errors.New("it has not listed the set's units"))
	errNoSuccessor = transient(errEmptySet, errors.New("its units have yet to be created, or keep failing: see the set's status"))
	errSetGrowing  = transient(errSlowSet, errors.New("its ready units are full or sick, and another is waking"))
	errSetMoving   = transient(errMoving, errors.New("the set has no other unit that is ready"))
	errSetDraining = transient(errDraining, errors.New("the set has no successor that is ready"))
)

// unreadyError describes a unit for which a request waits. Its text is built only if the request fails.
type unreadyError struct {
	unit   string
	status *agent.UnitStatus
}

func (e *unreadyError) Error() string {
	s := e.status
	text := fmt.Sprintf("%s is %s and not ready", e.unit, cmp.Or(s.Phase, agent.Waiting))
	for _, detail := range []string{s.Reason, s.Message} {
		if detail != "" {
			text += ": " + truncate(detail, maxLoggedBytes)
		}
	}
	return text
}

func temporary(code int, message string) *Error {
	return &Error{Code: code, Message: message, Header: http.Header{"Retry-After": {"1"}}}
}

// limitError returns the response for a dial that was rejected with 429.
func limitError(err error) *Error {
	message := "too many connections to the unit or its machine"
	switch scope := streamlimit.ScopeOf(err); scope {
	case streamlimit.User:
		message = "too many connections from this gateway to the unit's machine"
	case streamlimit.Unit:
		message = "too many connections to the unit"
	case streamlimit.Machine:
		message = "too many connections to the unit's machine"
	case streamlimit.MachineMemory, streamlimit.MemberMemory:
		message = "too many connections for the " + string(scope)
	default:
		if _, ofAPI := apierrors.SuggestsClientDelay(err); ofAPI { // the limits on streams suggest none
			message = "too many connections or requests from this gateway to the control plane"
		}
	}
	return temporary(http.StatusTooManyRequests, message)
}

// dataError returns the response for a unit that has an agent.DataStatus.Reason.
func dataError(reason string) *Error {
	message := "the unit's data is unavailable"
	switch reason {
	case agentapi.MachineLost:
		message += ": its machine is lost"
	case agentapi.MachineReplaced:
		message += ": its machine was replaced"
	case agentapi.MachineDrained:
		message += ": its machine is drained"
	case agentapi.DataUndecided:
		message += ": it waits for an administrator's decision"
	case unitstate.ReasonDataMissing:
		message += ": it has vanished from its machine"
	}
	return &Error{Code: http.StatusServiceUnavailable, Message: message}
}

// failure is a response with a cause that is only logged.
type failure struct {
	response  *Error
	cause     error
	transient bool // the request waits, and gets the response only if it times out
}

func final(response *Error, cause error) error { return &failure{response: response, cause: cause} }

func transient(response *Error, cause error) error {
	return &failure{response: response, cause: cause, transient: true}
}

func isTransient(err error) bool {
	f, ok := errors.AsType[*failure](err)
	return ok && f.transient
}

func (f *failure) Error() string   { return f.response.text() + ": " + f.cause.Error() }
func (f *failure) Unwrap() []error { return []error{f.response, f.cause} }

func routeError(err error) error {
	switch {
	case errors.As(err, new(*Error)):
		return err
	case apierrors.IsNotFound(err):
		return errNoUnit
	case apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err):
		return final(errMisconfigured, explainDenial(err))
	}
	return final(errUnrouted, err)
}

// explainDenial adds the remedy to an error from the application's code that may be caused by a missing permission.
func explainDenial(err error) error {
	if !apierrors.IsForbidden(err) {
		return err
	}
	return fmt.Errorf("%w; if the gateway lacks a permission, add the kind to Reads or ReadsSubset of gateway.Define, "+
		"or give the group %s an app.Role, and restart the members", err, agentapi.GatewayGroup)
}

// refuse responds to a request that a Server does not pass on, so that the access log has it too.
func (g *Gateway) refuse(w http.ResponseWriter, r *http.Request, response *Error) {
	e := &exchange{response: w, request: r, refusal: response, outcome: outcome{source: fromGateway, code: response.status()}}
	g.beginAccess(e)
	defer g.logAccess(e)
	response.send(w, r, g.cfg.ErrorHandler)
}

func (g *Gateway) reject(e *exchange, err error) {
	response, ok := errors.AsType[*Error](err)
	switch {
	case ok:
	case errors.Is(e.request.Context().Err(), context.DeadlineExceeded): // the application has set it
		response, err = errTimedOut, final(errTimedOut, err)
	case errors.Is(err, duplex.ErrBroken):
		response, err = errCut, final(errCut, err)
	case e.passGRPCReset(err):
		e.meter.respond()
		return
	case e.stopping:
		response, err = errStopped, final(errStopped, err)
	default:
		response, err = errBroken, final(errBroken, err)
	}
	e.refusal = response
	switch code := response.status(); {
	case response == errStarting: // as a 503, each reload during a slow start would count toward an alert
		e.outcome = outcome{} // an earlier attempt may have set it
	case e.denied:
		e.respond(fromRoute, code)
	case errors.Is(e.request.Context().Err(), context.Canceled):
		e.respond(fromGateway, statusAbandoned)
	default:
		e.respond(fromGateway, code)
		if code >= http.StatusInternalServerError || errors.As(err, new(*failure)) {
			e.response.Header().Set(requestIDHeader, g.logFailure(e, code, err))
		}
	}
	e.closeIfUnread(e.response.Header())
	if response == errStarting {
		e.response.Header().Set("Cache-Control", "no-store") // it has the URL of the unit's own page
		e.target.Starting.ServeHTTP(e.response, e.request)
		return
	}
	response.send(e.response, e.request, g.cfg.ErrorHandler)
}
