package forwarding

import (
	"maps"
	"net/http"

	"golang.org/x/net/http/httpguts"
)

// Hyphenated returns the name for which a CGI-style server may take a header, given its canonical name. Such a server turns names into
// those of variables, in which any character other than a letter or a digit can become an underscore.
func Hyphenated(name string) string {
	var replaced []byte
	for i := range len(name) {
		if name[i] == '-' || isAlphanumeric(name[i]) {
			continue
		}
		if replaced == nil {
			replaced = []byte(name)
		}
		replaced[i] = '-'
	}
	if replaced == nil {
		return name
	}
	return http.CanonicalHeaderKey(string(replaced))
}

// DropAliases leaves an outgoing request at most one spelling of each name: that with hyphens, or the only one. A header also displaces
// the trailers of its name.
func DropAliases(out *http.Request) {
	var aliases map[string]int
	for name := range out.Header {
		if hyphenated := Hyphenated(name); hyphenated != name {
			if aliases == nil {
				aliases = map[string]int{}
			}
			aliases[hyphenated]++
		}
	}
	maps.DeleteFunc(out.Trailer, func(name string, _ []string) bool {
		hyphenated := Hyphenated(name)
		return len(out.Header[hyphenated]) > 0 || aliases[hyphenated] > 0
	})
	if aliases == nil {
		return
	}
	maps.DeleteFunc(out.Header, func(name string, _ []string) bool {
		hyphenated := Hyphenated(name)
		return hyphenated != name && (len(out.Header[hyphenated]) > 0 || aliases[hyphenated] > 1)
	})
}

// DropH2C removes an upgrade to HTTP/2 from the headers of an outgoing request. The upgraded connection would carry further requests,
// which the proxy does not see.
func DropH2C(h http.Header) {
	if httpguts.HeaderValuesContainsToken(h["Upgrade"], "h2c") {
		h.Del("Upgrade")
		h.Del("Connection")
	}
}
