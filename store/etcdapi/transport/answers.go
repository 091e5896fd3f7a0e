package transport

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2/hpack"
)

// headerWriter encodes headers into its connection's buffer. It is used with the mutex held.
type headerWriter struct {
	conn    *conn
	encoder *hpack.Encoder
	second  int64 // the second of the cached date
	date    string
}

func newHeaderWriter(c *conn) *headerWriter {
	w := &headerWriter{conn: c}
	w.encoder = hpack.NewEncoder(w)
	return w
}

// Write implements io.Writer for the encoder.
func (w *headerWriter) Write(b []byte) (int, error) {
	w.conn.out = append(w.conn.out, b...)
	return len(b), nil
}

// head adds headers, or with code 0 trailers.
func (w *headerWriter) head(id uint32, flags byte, code int, fields []hpack.HeaderField) {
	at := w.conn.beginBlock(flags, id)
	if code != 0 {
		_ = w.encoder.WriteField(hpack.HeaderField{Name: ":status", Value: strconv.Itoa(code)}) // Write never fails
	}
	for _, f := range fields {
		if f.Name == "audit-id" || f.Name == "content-length" { // unique each time, so not worth an entry in the table
			w.conn.out = appendLiteral(w.conn.out, false, f.Name, f.Value)
			continue
		}
		_ = w.encoder.WriteField(f)
	}
	w.conn.endBlock(at)
}

// now returns the value of the Date header.
func (w *headerWriter) now() string {
	if t := time.Now(); w.date == "" || t.Unix() != w.second {
		w.second, w.date = t.Unix(), t.UTC().Format(http.TimeFormat)
	}
	return w.date
}

// lowers holds the wire names of common headers.
var lowers = map[string]string{
	"Audit-Id": "audit-id", "Cache-Control": "cache-control", "Content-Encoding": "content-encoding", "Content-Length": "content-length",
	"Content-Type": "content-type", "Date": "date", "Etag": "etag", "Last-Modified": "last-modified", "Location": "location",
	"Retry-After": "retry-after", "Vary": "vary", "Warning": "warning", "X-Content-Type-Options": "x-content-type-options",
	"X-Kubernetes-Pf-Flowschema-Uid": "x-kubernetes-pf-flowschema-uid", "X-Kubernetes-Pf-Prioritylevel-Uid": "x-kubernetes-pf-prioritylevel-uid",
}

func lower(name string) string {
	if known := lowers[name]; known != "" {
		return known
	}
	return strings.ToLower(name)
}

// appendFields appends the valid fields of a header. As in package net/http, fields that cannot be sent are omitted.
func appendFields(fields []hpack.HeaderField, h http.Header) []hpack.HeaderField {
	for name, values := range h {
		switch name {
		case "Connection", "Proxy-Connection", "Keep-Alive", "Upgrade", "Transfer-Encoding": // RFC 9113, 8.2.2
			continue
		}
		if !strings.HasPrefix(name, http.TrailerPrefix) {
			fields = appendField(fields, name, values)
		}
	}
	return fields
}

func appendField(fields []hpack.HeaderField, name string, values []string) []hpack.HeaderField {
	if !httpguts.ValidHeaderFieldName(name) {
		return fields
	}
	wire := lower(name)
	for _, value := range values {
		if httpguts.ValidHeaderFieldValue(value) {
			fields = append(fields, hpack.HeaderField{Name: wire, Value: value})
		}
	}
	return fields
}

// trailerNames returns the canonical names in the Trailer headers, except those that are not allowed as trailers.
func trailerNames(h http.Header) (names []string) {
	for _, line := range h["Trailer"] {
		for name := range strings.SplitSeq(line, ",") {
			if name = http.CanonicalHeaderKey(strings.TrimSpace(name)); httpguts.ValidTrailerHeader(name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// trailerFields returns the trailers that a handler has set in its header: those that it declared, and those with http.TrailerPrefix.
func trailerFields(h http.Header, names []string) (fields []hpack.HeaderField) {
	for _, name := range names {
		fields = appendField(fields, name, h[name])
	}
	for name, values := range h {
		if late, is := strings.CutPrefix(name, http.TrailerPrefix); is && httpguts.ValidTrailerHeader(http.CanonicalHeaderKey(late)) {
			fields = appendField(fields, late, values)
		}
	}
	return fields
}
