package forwarding

import (
	"maps"
	"net/http"
	"net/http/httputil"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// Hyphenated returns the name that a CGI-style server may confuse with a header, given its canonical name. Such a server turns header names
// into variable names, in which any character other than a letter or a digit can become an underscore.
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

// SetXForwarded is p.SetXForwarded, except that a client cannot add values of its own: neither with another spelling of X-Forwarded-* or
// X-Real-IP, nor with a comma in its host, at which servers split X-Forwarded-Host into a list.
func SetXForwarded(p *httputil.ProxyRequest) {
	p.SetXForwarded()
	if strings.Contains(p.In.Host, ",") {
		p.Out.Header.Set("X-Forwarded-Host", strings.ReplaceAll(p.In.Host, ",", "%2C"))
	}
	maps.DeleteFunc(p.Out.Header, func(name string, _ []string) bool {
		hyphenated := Hyphenated(name)
		return hyphenated != name && isForwarded(hyphenated)
	})
	maps.DeleteFunc(p.Out.Trailer, func(name string, _ []string) bool { return isForwarded(Hyphenated(name)) })
}

func isForwarded(name string) bool {
	return name == "X-Real-Ip" || strings.HasPrefix(name, "X-Forwarded-")
}

// DropH2C removes an upgrade to HTTP/2 from the headers of an outgoing request. The upgraded connection would carry further requests,
// which the proxy does not see.
func DropH2C(h http.Header) {
	if httpguts.HeaderValuesContainsToken(h["Upgrade"], "h2c") {
		h.Del("Upgrade")
		h.Del("Connection")
	}
}
