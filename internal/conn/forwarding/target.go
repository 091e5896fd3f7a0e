package forwarding

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// Check returns the request to route and forward, or an error for a response with status 400. The result is r itself, or a shallow copy
// whose target is in origin form and whose URL.EscapedPath keeps the client's encoding.
//
// It accepts the origin form, and in HTTP/1 the absolute form with a host (RFC 9112, section 3.2, and RFC 9113, section 8.3.1). It uses
// RequestURI for that, since an outer handler may have changed the URL. So the path is empty or relative if such a handler left it so.
func Check(r *http.Request) (*http.Request, error) {
	absolute := r.RequestURI != "" && r.RequestURI[0] != '/'
	switch {
	case r.URL.Opaque != "", absolute && !validAbsoluteForm(r):
		return nil, fmt.Errorf("invalid request target %.256q: want a path that begins with a slash", r.RequestURI)
	case strings.ContainsAny(r.RequestURI, delimiters):
		return nil, fmt.Errorf("invalid request target %.256q: want spaces and # percent-encoded", r.RequestURI)
	case r.Method != "" && !httpguts.ValidHeaderFieldName(r.Method): // the HTTP/2 server checks neither this nor the host
		return nil, fmt.Errorf("invalid method %.256q: want a token, such as GET", r.Method)
	case !httpguts.ValidHostHeader(r.Host):
		return nil, fmt.Errorf("invalid host %.256q: want an ASCII name or an address, with an optional port", r.Host)
	}
	if err := checkURL(r.URL); err != nil {
		return nil, err
	}
	rawPath := escapeInvalid(r.URL.RawPath)
	if !absolute && rawPath == r.URL.RawPath {
		return r, nil
	}
	checked, u := *r, *r.URL
	u.RawPath, u.User = rawPath, nil
	checked.URL = &u
	if absolute {
		u.Path = cmp.Or(u.Path, "/")
		checked.RequestURI = originForm(r.RequestURI)
	}
	return &checked, nil
}

func validAbsoluteForm(r *http.Request) bool {
	return r.URL.Scheme != "" && r.URL.Host != "" && r.ProtoMajor <= 1
}

// originForm removes the scheme and the authority from a target in absolute form.
func originForm(target string) string {
	_, rest, _ := strings.Cut(target, "://")
	end := strings.IndexAny(rest, "/?")
	if end < 0 {
		return "/"
	}
	return "/" + strings.TrimPrefix(rest[end:], "/")
}

// CheckRewritten prepares u, the URL of an outgoing request, after other code may have changed it. original is the URL that Check has
// returned. An error calls for status 400, since a client can provoke it: trimming /app from /app../x leaves a dot segment.
//
// Path decides where the request goes, as in net/url. If RawPath is neither empty nor an encoding of it, the segments that Path still has
// of the original keep their encoding. Opaque passes unchecked, since no client can have set it.
func CheckRewritten(u, original *url.URL) error {
	if u.Opaque != "" {
		return nil
	}
	if u.Path != "" && u.Path[0] != '/' {
		return fmt.Errorf("invalid path %.256q: want one that begins with a slash", u.Path)
	}
	unchanged := u.Path == original.Path && u.RawPath == original.RawPath && u.RawQuery == original.RawQuery
	if unchanged && (u.RawPath == "" || u.RawPath[0] == '/') { // http.StripPrefix can leave %2F in front
		return nil
	}
	if err := checkURL(u); err != nil {
		return err
	}
	u.RawPath = escapeInvalid(u.RawPath)
	if u.RawPath != "" && !encodes(u.RawPath, u.Path) {
		u.RawPath = ""
		if original.RawPath != "" {
			u.RawPath = encodeLike(u.Path, original.EscapedPath())
		}
	}
	return nil
}

// delimiters would end a target early at the backend. net/url escapes them in a path, but not in a query.
const delimiters = " #"

func checkURL(u *url.URL) error {
	if hasDotSegment(u.Path) {
		return fmt.Errorf(`invalid path %.256q: want no "." or ".." segment`, u.Path)
	}
	if strings.ContainsAny(u.RawQuery, delimiters) {
		return errors.New("invalid query: want spaces and # percent-encoded") // it may have credentials
	}
	return nil
}

// hasDotSegment reports whether any common server would find "." or ".." in a decoded path. Some decode %2F before they resolve those, some
// treat a backslash as a slash, and servlet containers first drop what follows a semicolon in a segment.
func hasDotSegment(path string) bool {
	start := 0
	for i := 0; i <= len(path); i++ {
		if i < len(path) && path[i] != '/' && path[i] != '\\' {
			continue
		}
		if segment, _, _ := strings.Cut(path[start:i], ";"); segment == "." || segment == ".." {
			return true
		}
		start = i + 1
	}
	return false
}
