package wire

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/internal/conn/forwarding"
)

const (
	maxPath  = 8 << 10
	maxQuery = 64 << 10
)

// resourcePath is what a path says about a resource: /api/V/... or /apis/G/V/..., then
// [namespaces/NS/]RESOURCE[/NAME[/SUBRESOURCE]].
type resourcePath struct {
	group, version, namespace, resource, name, subresource string

	behind string // what follows the subresource proxy, escaped as it came: the path of a program's own

	watch bool // the older way to ask for a watch: /api/V/watch/..., and for one of a single object
}

// cutProxy divides a path at the subresource proxy. What is behind it is the path of a program's own, whose rules are not the API's: it stays as
// it came. Other paths are whole.
func cutProxy(u *url.URL) (api *url.URL, behind string) {
	path := forwarding.EscapedPath(u)
	s := strings.SplitN(path, "/", 9)
	at := 0
	switch {
	case len(s) > 5 && s[1] == "api" && s[3] == "nodes" && s[5] == "proxy":
		at = 5
	case len(s) > 7 && s[1] == "api" && s[3] == "namespaces" && (s[5] == "pods" || s[5] == "services") && s[7] == "proxy":
		at = 7
	default:
		return u, ""
	}
	head := strings.Join(s[:at+1], "/")
	plain, err := url.PathUnescape(head)
	if err != nil {
		return u, ""
	}
	cut := *u
	cut.Path, cut.RawPath = plain, head
	return &cut, path[len(head):]
}

// split cuts a path into its segments. An encoded slash would make two readings of one path possible, so it is refused,
// as are segments that file systems and proxies treat as directions.
func split(u *url.URL) ([]string, error) {
	if len(u.Path) > maxPath || len(u.RawQuery) > maxQuery {
		return nil, apierrors.NewBadRequest("the path or the query is too long")
	}
	if strings.Contains(strings.ToLower(u.RawPath), "%2f") || strings.ContainsAny(u.Path, "%\x00") {
		return nil, apierrors.NewBadRequest(fmt.Sprintf("path %q: encoded slashes and percent signs are no part of names", u.EscapedPath()))
	}
	path := strings.TrimPrefix(u.Path, "/")
	path = strings.TrimSuffix(path, "/")
	if path == "" {
		return nil, nil
	}
	segments := strings.Split(path, "/")
	for _, s := range segments {
		if s == "" || hasDotSegment(s) {
			return nil, apierrors.NewBadRequest(fmt.Sprintf("path %q: the segment %q names nothing", u.EscapedPath(), s))
		}
	}
	return segments, nil
}

// hasDotSegment also looks between backslashes, which some servers treat as slashes. Names such as DOMAIN\user are valid.
func hasDotSegment(segment string) bool {
	for part := range strings.SplitSeq(segment, `\`) {
		if part == "." || part == ".." {
			return true
		}
	}
	return false
}

// parseResource reads a path that is deep enough to be a resource's; others are discovery or none of the API.
func parseResource(segments []string) (resourcePath, bool) {
	var p resourcePath
	var rest []string
	switch {
	case len(segments) > 2 && segments[0] == "api":
		p.version, rest = segments[1], segments[2:]
	case len(segments) > 3 && segments[0] == "apis":
		p.group, p.version, rest = segments[1], segments[2], segments[3:]
	default:
		return p, false
	}
	if rest[0] == "watch" && len(rest) > 1 {
		p.watch, rest = true, rest[1:]
	}
	// Below a namespace is a resource, except for the namespace's own subresources.
	if rest[0] == "namespaces" && len(rest) > 2 && !(p.group == "" && len(rest) == 3 && (rest[2] == "status" || rest[2] == "finalize" || rest[2] == subHistory)) {
		p.namespace, rest = rest[1], rest[2:]
	}
	p.resource = rest[0]
	if len(rest) > 1 {
		p.name = rest[1]
	}
	if len(rest) > 2 {
		p.subresource = strings.Join(rest[2:], "/")
	}
	return p, true
}

// notFoundPage is the answer for paths outside the API, which are no business of its clients.
func (h *Handler) notFoundPage(w http.ResponseWriter, r *http.Request) error {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	return h.send(w, r, http.StatusNotFound, "text/plain; charset=utf-8", []byte("404 page not found\n"))
}

// unrouted is the answer to a request that no route takes, in the words of kube-apiserver's router. message matters for 406 and 415.
func unrouted(code int, message string) error {
	return apierrors.NewGenericServerResponse(code, "", schema.GroupResource{}, "", message, 0, false)
}

func notFound() error { return unrouted(http.StatusNotFound, "") }

func methodNotAllowed() error { return unrouted(http.StatusMethodNotAllowed, "") }
