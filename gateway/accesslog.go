package gateway

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/keelson-dev/keelson/internal/conn/forwarding"
)

// accessLine is the format of the access log. docs/gateway.md describes its fields.
type accessLine struct {
	Time      string `json:"time"`
	RequestID string `json:"requestID"`
	Client    string `json:"client"`
	Method    string `json:"method"`
	Host      string `json:"host"`
	Path      string `json:"path"`

	Tenant string `json:"tenant,omitempty"`
	Set    string `json:"set,omitempty"`
	Unit   string `json:"unit,omitempty"`
	Agent  string `json:"agent,omitempty"`

	Source string `json:"source"`
	Code   int    `json:"code,omitempty"`
	Broken bool   `json:"broken,omitempty"`
	Error  string `json:"error,omitempty"`

	WaitSeconds      float64  `json:"waitSeconds"`
	FirstByteSeconds *float64 `json:"firstByteSeconds,omitempty"`
	TotalSeconds     float64  `json:"totalSeconds"`
}

// accessRecord holds what only the access log needs to know about an exchange. Only the handler's goroutine uses it. Without an access log
// it is nil, and its methods do nothing.
type accessRecord struct {
	id     string
	tenant string // empty unless the route has returned a valid target

	began       time.Time
	connectedAt time.Time     // of the latest attempt
	respondedAt time.Time     // zero unless a unit has responded
	atUnits     time.Duration // the part of the exchange that was no waiting
}

// beginAccess gives an exchange its ID and its record, if there is an access log.
func (g *Gateway) beginAccess(e *exchange) {
	if g.access == nil {
		return
	}
	// An ID that the log would have to change could not be found in it.
	id := givenRequestID(e)
	if id == "" || id != printable(id) {
		id = rand.Text()
	}
	e.response.Header().Set(requestIDHeader, id)
	e.access = &accessRecord{id: id, began: time.Now()}
}

func (r *accessRecord) assign(tenant string) {
	if r != nil {
		r.tenant = tenant
	}
}

// identify puts the ID into the header of a request to a unit, in place of any spelling that the client has sent.
func (r *accessRecord) identify(out http.Header) {
	if r != nil {
		maps.DeleteFunc(out, func(name string, _ []string) bool { return forwarding.Hyphenated(name) == requestIDHeader })
		out.Set(requestIDHeader, r.id)
	}
}

func (r *accessRecord) connect() {
	if r != nil {
		r.connectedAt = time.Now()
	}
}

// respond records the start of a unit's response. It removes the unit's own ID from that, which the proxy would add as a second one.
func (r *accessRecord) respond(response http.Header) {
	if r != nil {
		r.respondedAt = time.Now()
		delete(response, requestIDHeader)
	}
}

// endAttempt counts an attempt's time since its connection as the unit's, unless that connection was useless.
func (r *accessRecord) endAttempt(a *attempt) {
	if r != nil && (a.reachedUnit() || a.reply != nil) {
		r.atUnits += time.Since(r.connectedAt)
	}
}

// logAccess writes the line of an exchange that has its outcome, if there is an access log.
func (g *Gateway) logAccess(e *exchange) {
	record, r, o := e.access, e.request, e.outcome
	if record == nil {
		return
	}
	total := time.Since(record.began)
	line := accessLine{
		Time: record.began.UTC().Format("2006-01-02T15:04:05.000Z"), RequestID: record.id, Client: printable(r.RemoteAddr),
		Method: printable(r.Method), Host: printable(r.Host), Path: printable(r.URL.EscapedPath()),
		Tenant: printable(record.tenant), Set: printable(e.target.Set), Unit: nameOf(e.unit),
		Source: o.source, Code: o.code, Broken: o.broken,
		WaitSeconds: seconds(total - record.atUnits), TotalSeconds: seconds(total),
	}
	if e.unit != nil {
		line.Agent = g.status(e.unit).Agent
	}
	if !record.respondedAt.IsZero() {
		line.FirstByteSeconds = new(seconds(record.respondedAt.Sub(record.began)))
	}

	isOwnFailure := o.source == fromGateway && (o.failed() || o.limited())
	switch {
	case e.refusal == errStarting:
		line.Source = "starting"
	case o.source == "":
		line.Source, line.Error = fromRoute, "the application's code has panicked"
	case isOwnFailure && e.refusal != nil: // other messages can quote the request's query
		line.Error = e.refusal.text()
	}
	data, _ := json.Marshal(&line) // it has only strings and finite numbers
	g.access.add(append(data, '\n'))
}

// givenRequestID returns the ID that the application or a load balancer has set, or "".
func givenRequestID(e *exchange) string {
	return cmp.Or(e.response.Header().Get(requestIDHeader), e.request.Header.Get(requestIDHeader))
}

// printable limits a text that a client may have chosen. It replaces the characters that could control a terminal: JSON escapes only some,
// and tools such as jq restore them.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return unicode.ReplacementChar
		}
		return r
	}, truncate(text, maxLoggedBytes))
}

// seconds rounds to microseconds, which JSON still writes without an exponent.
func seconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1e6 }
