package transport

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2/hpack"
)

// requestReader builds requests from header blocks.
type requestReader struct {
	decoder *hpack.Decoder
	most    int
	names   map[string]string // a small cache of canonical names, by wire name

	// The state of the current block.
	fields                                    []hpack.HeaderField // without the pseudo headers
	method, scheme, authority, path, protocol string
	size                                      int
	malformed                                 bool
}

const (
	// maxNames bounds the number of header names that a connection caches, and maxName the length of each.
	maxNames = 100
	maxName  = 64
	// maxFields is how many fields a connection keeps memory for.
	maxFields = 64
)

func newRequestReader(most int) *requestReader {
	r := &requestReader{most: most, names: map[string]string{}}
	r.decoder = hpack.NewDecoder(4096, r.field)
	r.decoder.SetMaxStringLength(most)
	return r
}

// read decodes a block. Every block must be decoded, since it updates the HPACK table.
func (r *requestReader) read(block []byte) error {
	_, err := r.decoder.Write(block)
	if err == nil {
		err = r.decoder.Close()
	}
	if err != nil {
		return &connectionError{codeCompression, "header block: " + err.Error()}
	}
	return nil
}

// forget drops the decoded fields: they may be large, and the next block may be a long time away.
func (r *requestReader) forget() {
	if clear(r.fields); cap(r.fields) > maxFields {
		r.fields = nil
	}
	r.fields = r.fields[:0]
	r.method, r.scheme, r.authority, r.path, r.protocol = "", "", "", "", ""
	r.size, r.malformed = 0, false
}

func (r *requestReader) field(f hpack.HeaderField) {
	if r.size += int(f.Size()); r.size > r.most {
		return
	}
	if !f.IsPseudo() {
		if !httpguts.ValidHeaderFieldName(f.Name) || hasUpper(f.Name) || !httpguts.ValidHeaderFieldValue(f.Value) {
			r.malformed = true
		}
		r.fields = append(r.fields, f)
		return
	}
	var into *string
	switch f.Name {
	case ":method":
		into = &r.method
	case ":scheme":
		into = &r.scheme
	case ":authority":
		into = &r.authority
	case ":path":
		into = &r.path
	case ":protocol":
		into = &r.protocol
	}
	unexpected := into == nil || *into != "" || len(r.fields) > 0
	if unexpected || f.Value == "" || !httpguts.ValidHeaderFieldValue(f.Value) { // RFC 9113, 8.3
		r.malformed = true
		return
	}
	*into = f.Value
}

func hasUpper(s string) bool {
	for i := range len(s) {
		if 'A' <= s[i] && s[i] <= 'Z' {
			return true
		}
	}
	return false
}

// name returns the canonical name of a header.
func (r *requestReader) name(wire string) string {
	name, known := r.names[wire]
	if !known {
		name = http.CanonicalHeaderKey(wire)
		if len(r.names) < maxNames && len(wire) <= maxName {
			r.names[wire] = name
		}
	}
	return name
}

// header returns the fields of the block.
func (r *requestReader) header() http.Header {
	h := make(http.Header, len(r.fields))
	values := make([]string, len(r.fields)) // shared by all headers, most of which have one value
	for i, f := range r.fields {
		name := r.name(f.Name)
		if old := h[name]; old != nil {
			h[name] = append(old, f.Value)
			continue
		}
		values[i] = f.Value
		h[name] = values[i : i+1 : i+1]
	}
	return h
}

// trailers reports whether the block is valid as trailers.
func (r *requestReader) trailers() bool {
	return !r.malformed && r.size <= r.most && r.method+r.scheme+r.authority+r.path+r.protocol == ""
}

// refusal is the response to a request that is rejected without calling its handler.
type refusal struct {
	code int
	why  string
}

// request builds a request, without a body, from the block. It returns nil if the block is malformed under HTTP/2, so that no response
// would be correct.
func (r *requestReader) request(ctx context.Context, v *visitor) (*http.Request, *refusal) {
	if r.size > r.most {
		return &http.Request{Method: r.method}, &refusal{http.StatusRequestHeaderFieldsTooLarge, "the headers are too large: " + strconv.Itoa(r.most) + " bytes are read"}
	}
	invalid := r.malformed || r.protocol != "" || r.method == "" || !httpguts.ValidHeaderFieldName(r.method)
	if invalid {
		return nil, nil
	}
	var at *url.URL
	uri := r.path
	if r.method == http.MethodConnect {
		if r.path != "" || r.scheme != "" || r.authority == "" {
			return nil, nil
		}
		at, uri = &url.URL{Host: r.authority}, r.authority
	} else {
		invalidPath := r.path == "" || (r.path[0] != '/' && r.path != "*")
		if invalidPath || (r.scheme != "https" && r.scheme != "http") {
			return nil, nil
		}
		var err error
		if at, err = url.ParseRequestURI(r.path); err != nil {
			return nil, nil
		}
	}
	header := r.header()
	host, ok := hostOf(r.authority, header)
	if !ok {
		return nil, nil
	}
	req := (&http.Request{
		Method: r.method, URL: at, RequestURI: uri, Proto: "HTTP/2.0", ProtoMajor: 2, Header: header, Host: host, RemoteAddr: v.remote,
		Body: http.NoBody,
	}).WithContext(ctx)
	if r.scheme == "https" {
		req.TLS = v.tls
	}
	if cookies := req.Header["Cookie"]; len(cookies) > 1 { // RFC 9113, 8.2.3
		req.Header["Cookie"] = []string{strings.Join(cookies, "; ")}
	}
	declareTrailers(req)
	return req, checkConnection(req.Header)
}

// hostOf returns a request's host, and removes it from the header. A request with an ambiguous host is malformed: a proxy that forwards it
// could otherwise see a different host. RFC 9113, 8.3.1.
func hostOf(authority string, h http.Header) (host string, ok bool) {
	host = authority
	if said := h["Host"]; len(said) > 0 {
		if len(said) > 1 || (host != "" && host != said[0]) {
			return "", false
		}
		host = said[0]
		delete(h, "Host")
	}
	return host, host == "" || (httpguts.ValidHostHeader(host) && !strings.Contains(host, "@"))
}

// checkConnection rejects connection-specific headers, which HTTP/2 forbids: RFC 9113, 8.2.2.
func checkConnection(h http.Header) *refusal {
	for _, name := range [...]string{"Connection", "Proxy-Connection", "Transfer-Encoding", "Upgrade", "Keep-Alive"} {
		if _, has := h[name]; has {
			return &refusal{http.StatusBadRequest, "a request of HTTP/2 has no header " + name}
		}
	}
	te := h["Te"]
	invalidTE := len(te) > 0 && (len(te) > 1 || (te[0] != "trailers" && te[0] != ""))
	if invalidTE {
		return &refusal{http.StatusBadRequest, "the header TE of a request of HTTP/2 is trailers, or not there"}
	}
	return nil
}

// declareTrailers adds the names of the trailers that the client has declared to the map that will hold their values.
func declareTrailers(req *http.Request) {
	for _, name := range trailerNames(req.Header) {
		if req.Trailer == nil {
			req.Trailer = http.Header{}
		}
		req.Trailer[name] = nil
	}
	delete(req.Header, "Trailer")
}
