package gateway

import (
	"maps"
	"net/http"
	"net/textproto"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/internal/conn/forwarding"
)

const (
	socketToken     = "base64url.bearer.authorization.k8s.io." // a WebSocket subprotocol, see package authn
	dashboardCookie = "keelson-session-"                       // browsers send it to every port of the dashboard's host
)

// removeUntrusted removes the headers that the API server or the dashboard would accept as a user's identity, and those that a unit would
// trust as coming from the gateway.
func removeUntrusted(h http.Header) {
	maps.DeleteFunc(h, func(name string, _ []string) bool { return isUntrusted(forwarding.Hyphenated(name)) })
	removeElements(h, "Sec-Websocket-Protocol", ",", socketToken)
	removeElements(h, "Cookie", ";", dashboardCookie)
}

func isUntrusted(name string) bool {
	switch name {
	case "Authorization", "Proxy-Authorization", "Forwarded", "X-Real-Ip":
		return true
	}
	return strings.HasPrefix(name, "Impersonate-") || strings.HasPrefix(name, "X-Remote-") || strings.HasPrefix(name, "X-Forwarded-")
}

// keepZeroLength forwards a Content-Length of 0, without which some servers respond with 411, and request signatures break. The transport
// writes its own for three methods. For the others, it omits the header unless it is spelled differently.
func keepZeroLength(out *http.Request) {
	switch out.Method {
	case http.MethodPost, http.MethodPut, http.MethodPatch:
	default:
		if out.Body == nil && out.Header.Get("Content-Length") == "0" {
			out.Header["content-length"] = []string{"0"}
		}
	}
}

// removeElements removes the elements with a prefix from a header that is a list.
func removeElements(h http.Header, name, separator, prefix string) {
	if !slices.ContainsFunc(h[name], func(value string) bool { return strings.Contains(value, prefix) }) {
		return
	}
	var kept []string
	for element := range strings.SplitSeq(strings.Join(h[name], separator), separator) {
		if element = strings.TrimSpace(element); !strings.HasPrefix(element, prefix) {
			kept = append(kept, element)
		}
	}
	if delete(h, name); len(kept) > 0 {
		h.Set(name, strings.Join(kept, separator+" "))
	}
}

// withoutHiddenHeaders returns r, or a copy without the headers that a client could show to the route and keep from the unit:
//
//   - those that its Connection header names, which the proxy removes (RFC 9110, section 7.6.1);
//   - a spelling such as X_Team if another one has other values, since a CGI-style server would mix them up.
//
// Headers that are never forwarded to units are kept, or a client could hide its address from the route.
func withoutHiddenHeaders(r *http.Request) *http.Request {
	named, conflicts := hopByHopNames(r.Header), respelledNames(r.Header)
	if len(named) == 0 && len(conflicts) == 0 {
		return r
	}
	stripped := *r
	stripped.Header = maps.Clone(r.Header)
	maps.DeleteFunc(stripped.Header, func(sent string, _ []string) bool {
		name := forwarding.Hyphenated(sent)
		hidden := named[name] || (conflicts[name] && sent != name)
		return hidden && !isUntrusted(name)
	})
	return &stripped
}

// respelledNames maps the hyphenated names that h has in several spellings to whether their values conflict.
func respelledNames(h http.Header) (conflicts map[string]bool) {
	var aliases http.Header // by hyphenated name
	for sent, values := range h {
		name := forwarding.Hyphenated(sent)
		if name == sent {
			continue
		}
		if aliases == nil {
			aliases, conflicts = http.Header{}, map[string]bool{}
		}
		for _, other := range [][]string{h[name], aliases[name]} {
			if other != nil {
				conflicts[name] = conflicts[name] || !slices.Equal(other, values)
			}
		}
		aliases[name] = values
	}
	return conflicts
}

// removeShadowedTrailers removes the trailers that the request also has as a header, in any spelling, or names in Connection.
func removeShadowedTrailers(trailer, header http.Header) {
	if len(trailer) == 0 {
		return
	}
	named, inHeader := hopByHopNames(header), map[string]bool{}
	for name := range header {
		inHeader[forwarding.Hyphenated(name)] = true
	}
	maps.DeleteFunc(trailer, func(sent string, _ []string) bool {
		name := forwarding.Hyphenated(sent)
		return named[name] || inHeader[name]
	})
}

// hopByHopNames returns the hyphenated names in the Connection header, other than the standard ones. It is nil for an ordinary request.
func hopByHopNames(h http.Header) map[string]bool {
	standard := [...]string{"", "keep-alive", "close", "upgrade", "te", "http2-settings", "connection"}
	var named map[string]bool
	for _, options := range h["Connection"] {
		for options != "" {
			var name string
			name, options, _ = strings.Cut(options, ",")
			name = textproto.TrimString(name)
			if slices.ContainsFunc(standard[:], func(s string) bool { return strings.EqualFold(s, name) }) {
				continue
			}
			if named == nil {
				named = map[string]bool{}
			}
			named[forwarding.Hyphenated(http.CanonicalHeaderKey(name))] = true
		}
	}
	return named
}

// applyRewrite calls Target.Rewrite. A client cannot smuggle in a header that Rewrite sets or deletes by spelling it with other separators,
// or by sending it as a trailer. sent holds the client's headers.
func applyRewrite(out *http.Request, sent http.Header, rewrite func(*http.Request)) {
	respelled := respelledNames(out.Header)
	var aliases http.Header
	for name, values := range out.Header {
		hyphenated := forwarding.Hyphenated(name)
		if hyphenated == name {
			continue
		}
		if _, found := respelled[hyphenated]; found { // with several spellings, it could not be told which one Rewrite has set
			delete(out.Header, name)
			continue
		}
		if aliases == nil {
			aliases = http.Header{}
		}
		aliases[name] = values
	}
	for _, names := range []http.Header{aliases, out.Trailer} {
		for name := range names {
			if name = forwarding.Hyphenated(name); len(out.Header[name]) == 0 {
				out.Header[name] = nil // is not sent, and reveals a deletion
			}
		}
	}
	rewrite(out)
	for name, values := range out.Header {
		hyphenated := forwarding.Hyphenated(name)
		if hyphenated == name || slices.Equal(values, aliases[name]) {
			continue
		}
		// Rewrite has set a name such as X_User, which displaces the client's X-User, or the placeholder for its other spellings.
		if other := out.Header[hyphenated]; len(other) == 0 || (slices.Equal(other, sent[hyphenated]) && !slices.Equal(other, values)) {
			delete(out.Header, hyphenated)
		}
	}
	taken := func(name string, _ []string) bool {
		values, kept := out.Header[forwarding.Hyphenated(name)]
		return !kept || len(values) > 0
	}
	maps.DeleteFunc(out.Trailer, taken)
	for name, values := range aliases {
		if taken(name, nil) && slices.Equal(out.Header[name], values) {
			delete(out.Header, name)
		}
	}
}
