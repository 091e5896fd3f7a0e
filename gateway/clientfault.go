package gateway

import (
	"context"
	"errors"
	"net/http"
	"os"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// The responses for a request that cannot be forwarded. Such a request counts against no unit, and is not retried on another.
var (
	errBadBody      = &Error{Code: http.StatusBadRequest, Message: "the request's body is malformed or incomplete"}
	errSlowBody     = &Error{Code: http.StatusRequestTimeout, Message: "the request's body has not arrived in time"}
	errLargeBody    = &Error{Code: http.StatusRequestEntityTooLarge, Message: "the request's body is too large"}
	errLargeHeaders = &Error{Code: http.StatusRequestHeaderFieldsTooLarge, Message: "the request's headers are too large for the unit"}
	errBadUpgrade   = &Error{Code: http.StatusBadRequest, Message: "the header Upgrade is invalid: want printable ASCII"}
	errBadTrailer   = &Error{Code: http.StatusBadRequest, Message: "the header Trailer is invalid: want a list of header names"}
)

// checkHeaders rejects headers that the HTTP server accepts, but the proxy cannot send.
func checkHeaders(r *http.Request) error {
	isUnprintable := func(c rune) bool { return c < ' ' || c > '~' }
	if upgrade := r.Header["Upgrade"]; len(upgrade) > 0 && strings.ContainsFunc(upgrade[0], isUnprintable) {
		return errBadUpgrade
	}
	for name := range r.Trailer {
		if !httpguts.ValidHeaderFieldName(name) {
			return errBadTrailer
		}
	}
	return nil
}

func bodyError(err error) *Error {
	switch {
	case errors.As(err, new(*http.MaxBytesError)):
		return errLargeBody
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errSlowBody
	}
	return errBadBody
}

// clientFault returns the response for an attempt that has failed because of the request itself, or nil.
func (a *attempt) clientFault() *Error {
	if a.http2 && a.err != nil && strings.HasSuffix(a.err.Error(), "larger than peer's advertised limit") { // net/http does not export it
		return errLargeHeaders
	}
	if a.body == nil {
		return nil
	}
	if a.err != nil && a.request.ProtoMajor == 1 && errors.Is(a.request.Context().Err(), context.Canceled) {
		a.body.awaitRead() // that server cancels the request before the Read fails
	}
	if a.rewritten != nil {
		return a.rewritten.failure.Load()
	}
	return a.body.failure.Load()
}
