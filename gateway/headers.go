package gateway

import (
	"maps"
	"net/http"
	"slices"
	"strings"
)

const (
	socketToken     = "base64url.bearer.authorization.k8s.io." // a WebSocket subprotocol, see package authn
	dashboardCookie = "keelson-session-"                       // browsers send it to every port of the dashboard's host
)

// removeUntrusted removes from a request whatever the API or the dashboard would take for a user's identity, and whatever a unit would
// take for a statement of the gateway.
func removeUntrusted(h http.Header) {
	for sent := range h {
		switch name := dashed(sent); {
		case name == "Authorization", strings.HasPrefix(name, "Impersonate-"), strings.HasPrefix(name, "X-Remote-"),
			name == "Forwarded", name == "X-Real-Ip", strings.HasPrefix(name, "X-Forwarded-"):
			delete(h, sent)
		}
	}
	removeElements(h, "Sec-Websocket-Protocol", ",", socketToken)
	removeElements(h, "Cookie", ";", dashboardCookie)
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

// dashed returns the name for which a CGI-style server takes a header, since it equates underscores with hyphens.
func dashed(name string) string {
	if !strings.Contains(name, "_") {
		return name
	}
	return http.CanonicalHeaderKey(strings.ReplaceAll(name, "_", "-"))
}

// applyRewrite calls Target.Rewrite. A client cannot pass a header that this sets or deletes by spelling it with underscores, or as a
// trailer.
func applyRewrite(out *http.Request, rewrite func(*http.Request)) {
	var aliases http.Header
	for name, values := range out.Header {
		if dashed(name) != name {
			if aliases == nil {
				aliases = http.Header{}
			}
			aliases[name] = values
		}
	}
	for _, names := range []http.Header{aliases, out.Trailer} {
		for name := range names {
			if len(out.Header[dashed(name)]) == 0 {
				out.Header[dashed(name)] = nil // is not sent, and reveals a deletion
			}
		}
	}
	rewrite(out)
	taken := func(name string, _ []string) bool {
		values, kept := out.Header[dashed(name)]
		return !kept || len(values) > 0
	}
	maps.DeleteFunc(out.Trailer, taken)
	for name, sent := range aliases {
		if taken(name, nil) && slices.Equal(out.Header[name], sent) {
			delete(out.Header, name)
		}
	}
}
