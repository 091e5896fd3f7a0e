package wire

import (
	"context"
	"crypto/sha512"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/openapi"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

// Delegate is a version of a group that another server answers for.
type Delegate struct {
	schema.GroupVersion

	// GroupPriority and VersionPriority are the places in discovery, the highest first.
	GroupPriority, VersionPriority int32

	// Resources are what discovery tells of the version. Nil means that its server does not answer at present, which is told instead.
	Resources []metav1.APIResource

	// Fallback makes the delegate serve its version only while the handler has no kind of that version, such as a CRD's.
	Fallback bool

	// AlwaysReadable exempts GET requests from Config.Unavailable.
	AlwaysReadable bool

	// Serve answers a request of a user who may make it. An error means that nothing was written yet.
	Serve func(w http.ResponseWriter, r *http.Request, user authn.User) error

	// Read gets a document of the server's, in JSON: /openapi/v3 or /openapi/v2.
	Read func(ctx context.Context, path string) ([]byte, error)
}

// SetDelegates hands versions of groups to other servers from now on, also those that this front has itself. Requests that are under way keep what
// they found.
func (h *Handler) SetDelegates(all []Delegate) {
	h.changing.Lock()
	defer h.changing.Unlock()
	h.delegates = all
	s := h.served.Load()
	h.serveKinds(s.kinds, s.docs)
}

// delegate is who else answers for a version.
func (s *served) delegate(v schema.GroupVersion) *Delegate {
	for i := range s.delegates {
		if d := &s.delegates[i]; d.GroupVersion == v && !s.overrides(d) {
			return d
		}
	}
	return nil
}

// overrides reports whether d is a fallback for a version that the handler serves itself.
func (s *served) overrides(d *Delegate) bool {
	return d.Fallback && slices.ContainsFunc(s.kinds.All(), func(k *kind.Kind) bool { return k.Group == d.Group && k.Version == d.Version })
}

// delegated passes a request for a resource on.
func (h *Handler) delegated(w *response, r *http.Request, user authn.User, p resourcePath, d *Delegate) error {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return apierrors.NewBadRequest("query: " + err.Error())
	}
	c := &call{r: r, q: q}
	if c.explains() {
		return apierrors.NewBadRequest(fmt.Sprintf("explain: another API server has %s, and might carry the request out; nothing was done", d.GroupVersion))
	}
	a := p.wanted(r.Method, q, user)
	if err := h.allowed(r.Context(), a); err != nil {
		return err
	}
	ticket, err := h.turn(r.Context(), w, a, 1)
	if err != nil {
		return err
	}
	ticket.Release()                                               // the work is that server's
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // that server has limits of its own
	if !d.AlwaysReadable {
		r = h.untilExpiry(w, r, p)
	}
	return d.Serve(w, withoutOrigin(r), user)
}

// delegatedIndex adds the documents of other servers to the index of OpenAPI v3. A server that does not answer is left out.
func (h *Handler) delegatedIndex(ctx context.Context, s *served, data []byte) ([]byte, error) {
	if len(s.delegates) == 0 {
		return data, nil
	}
	type index struct {
		Paths map[string]json.RawMessage `json:"paths"`
	}
	var all index
	if err := json.Unmarshal(data, &all); err != nil {
		return nil, err
	}
	for _, d := range s.delegates {
		if s.overrides(&d) {
			continue
		}
		path := openapi.Path(d.Group, d.Version)
		delete(all.Paths, path)
		if d.Resources == nil {
			continue
		}
		var theirs index
		data, err := d.Read(ctx, "/openapi/v3")
		if err == nil {
			err = json.Unmarshal(data, &theirs)
		}
		if err != nil {
			h.log.Debug("OpenAPI of another server", zap.Stringer("version", d.GroupVersion), zap.Error(err), logctx.Field(ctx))
			continue
		}
		if at, ok := theirs.Paths[path]; ok {
			all.Paths[path] = at
		}
	}
	return json.Marshal(all)
}

// delegatedDocument answers with a v3 document of another server's, and false when this one has it.
func (h *Handler) delegatedDocument(w http.ResponseWriter, r *http.Request, s *served, path string) (bool, error) {
	for i := range s.delegates {
		if d := &s.delegates[i]; openapi.Path(d.Group, d.Version) == path && !s.overrides(d) {
			return true, d.Serve(w, r, authn.System("kube-aggregator")) // the document is for whoever may read documents here
		}
	}
	return false, nil
}

// merged is the v2 document with those of other servers in it.
type merged struct {
	sum [sha512.Size]byte // of what it was made of
	doc *openapi.Document
}

// v2 is the document about everything, other servers included. It is made anew when one of them says something new.
func (h *Handler) v2(ctx context.Context, s *served) *openapi.Document {
	var others []openapi.Other
	sum := sha512.New()
	for _, d := range s.delegates {
		if d.Resources == nil || s.overrides(&d) {
			continue
		}
		data, err := d.Read(ctx, "/openapi/v2")
		if err != nil {
			h.log.Debug("OpenAPI of another server", zap.Stringer("version", d.GroupVersion), zap.Error(err), logctx.Field(ctx))
			continue
		}
		others = append(others, openapi.Other{Path: "/" + openapi.Path(d.Group, d.Version), Document: data})
		_, _ = sum.Write(data)
	}
	if len(others) == 0 {
		return s.docs.V2()
	}
	h.changing.Lock()
	defer h.changing.Unlock()
	if got := [sha512.Size]byte(sum.Sum(nil)); s.merged.Load() == nil || s.merged.Load().sum != got {
		s.merged.Store(&merged{got, s.docs.Merged(others)})
	}
	return s.merged.Load().doc
}

// errNoRoute says that a path is for another server and too deep for discovery.
var errNoRoute = errors.New("no such path")

// delegatedPath answers for the paths of a version that are no resource: its discovery.
func (h *Handler) delegatedPath(w http.ResponseWriter, r *http.Request, user authn.User, segments []string) error {
	v := schema.GroupVersion{}
	switch {
	case len(segments) == 3 && segments[0] == "apis":
		v.Group, v.Version = segments[1], segments[2]
	case len(segments) == 2 && segments[0] == "api":
		v.Version = segments[1]
	default:
		return errNoRoute
	}
	d := h.served.Load().delegate(v)
	if d == nil {
		return errNoRoute
	}
	return d.Serve(w, r, user)
}

// priorities are kube-apiserver's for its own groups. Versions have 15, with exceptions.
var priorities = map[string]int32{
	"": 18000, "apiregistration.k8s.io": 20000, "apps": 17800, "events.k8s.io": 17750, "authentication.k8s.io": 17700, "authorization.k8s.io": 17600, "autoscaling": 17500, "batch": 17400,
	"certificates.k8s.io": 17300, "networking.k8s.io": 17200, "policy": 17100, "rbac.authorization.k8s.io": 17000, "storage.k8s.io": 16800,
	"admissionregistration.k8s.io": 16700, "apiextensions.k8s.io": 16700, "scheduling.k8s.io": 16600, "coordination.k8s.io": 16500, "node.k8s.io": 16300,
	"discovery.k8s.io": 16200, "resource.k8s.io": 16200, "flowcontrol.apiserver.k8s.io": 16100, "internal.apiserver.k8s.io": 16000, "storagemigration.k8s.io": 15800,
}

// Priorities are the places of a group and of its version in discovery, highest first: those of kube-apiserver for the groups that it knows,
// and those of custom resources for others.
func Priorities(v schema.GroupVersion) (group, version int32, known bool) {
	group, known = priorities[v.Group]
	switch {
	case !known:
		return 1000, 100, false
	case v.Group == "":
		return group, 1, true
	case v == schema.GroupVersion{Group: "autoscaling", Version: "v2"}:
		return group, 30, true
	case v.Group == "flowcontrol.apiserver.k8s.io", v.Group == "resource.k8s.io":
		return group, 21, true
	case strings.Contains(v.Version, "alpha"), strings.Contains(v.Version, "beta"):
		return group, 9, true
	}
	return group, 15, true
}
