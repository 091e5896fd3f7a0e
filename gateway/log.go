package gateway

import (
	"cmp"
	"crypto/rand"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

const (
	requestIDHeader = "X-Request-Id"
	maxLoggedBytes  = 256 // of each text that a client has chosen
)

// logFailure logs a failed request and returns its ID, which is the one that the application or a load balancer has set, if any. The query
// is omitted, since it often contains credentials.
func (g *Gateway) logFailure(e *exchange, code int, cause error) (id string) {
	r := e.request
	id = truncate(cmp.Or(givenRequestID(e), rand.Text()), maxLoggedBytes)
	entry := g.cfg.Logger.Check(zap.WarnLevel, "cannot serve a request")
	if entry == nil {
		return id
	}
	fields := []zap.Field{zap.String("requestID", id), zap.Int("code", code), zap.String("unit", nameOf(e.unit)), zap.Error(cause)}
	add := func(name, value string) {
		if value != "" {
			fields = append(fields, zap.String(name, truncate(value, maxLoggedBytes)))
		}
	}
	add("method", r.Method)
	add("host", r.Host)
	add("path", r.URL.Path)
	add("namespace", e.target.Namespace)
	add("set", e.target.Set)
	add("member", e.member)
	if e.unit != nil {
		add("agent", g.status(e.unit).Agent)
	}
	entry.Write(append(fields, logctx.Field(r.Context()))...)
	return id
}
