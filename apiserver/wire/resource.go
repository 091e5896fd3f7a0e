package wire

import (
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
	"github.com/keelson-dev/keelson/apiserver/table"
)

func zapPath(r *http.Request) zap.Field { return zap.String("request", r.Method+" "+r.URL.Path) }
func zapError(err error) zap.Field      { return zap.Error(err) }

// call is one request for a resource on its way through.
type call struct {
	h    *Handler
	w    *response
	r    *http.Request
	user authn.User
	path resourcePath
	kind *kind.Kind // of the resource
	sent *kind.Kind // of what is sent: the same, or a subresource's own
	q    url.Values
	req  *client.Request

	allowed bool // authorized has asked the authorizer, which allowed the request
}

// resource answers a request for a resource. A user who may not send it learns only that, whatever else is wrong with it.
func (h *Handler) resource(w *response, r *http.Request, user authn.User, p resourcePath) error {
	if w.part == nil && (r.Method != http.MethodGet || wantsYAML(r)) {
		r, w.hold = h.withBudget(r, user)
		defer w.hold.Close()
	}
	err := h.route(w, r, user, p)
	if err != nil && !w.begun && w.part == nil {
		if forbidden := h.forbidden(w, r, user, p, err); forbidden != nil {
			return forbidden
		}
	}
	if w.deprecated != nil && !w.rejected {
		h.reportDeprecated(r.Context(), w.deprecated, p.subresource)
	}
	return err
}

// forbidden returns the 403 that replaces a request's error if the user may not send it, and otherwise nil.
func (h *Handler) forbidden(w *response, r *http.Request, user authn.User, p resourcePath, err error) error {
	if code := statusOf(err).Code; code == http.StatusTooManyRequests || code >= http.StatusInternalServerError {
		return nil
	}
	a := p.wanted(r.Method, r.URL.Query(), user)
	d, failed := h.cfg.Authorizer.Authorize(r.Context(), a)
	audit.Decided(r.Context(), d, failed)
	if failed != nil || d.Allowed {
		return nil
	}
	w.Header().Del("Warning")
	return authz.Forbidden(a, d.Reason)
}

// route passes a request for a resource to what serves it.
func (h *Handler) route(w *response, r *http.Request, user authn.User, p resourcePath) error {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return apierrors.NewBadRequest("query: " + err.Error())
	}
	if rev, ok := h.reviews[schema.GroupResource{Group: p.group, Resource: p.resource}]; ok && p.version == "v1" {
		return h.review(w, r, user, p, rev)
	}
	k, ok := h.served.Load().kinds.ByResource(schema.GroupVersionResource{Group: p.group, Version: p.version, Resource: p.resource})
	if !ok || p.namespace != "" && !k.Namespaced || p.name != "" && k.Namespaced && p.namespace == "" {
		if err := h.allowed(r.Context(), p.wanted(r.Method, q, user)); err != nil {
			return err
		}
		if !h.served.Load().routed(p.group) {
			return h.notFoundPage(w, r)
		}
		return notFound()
	}
	if p.subresource != "" && p.subresource != subHistory && !declares(k, p.subresource) {
		if k.IsDynamic() {
			if k.Deprecation != "" {
				warn(w, []string{k.Deprecation})
			}
			return apierrors.NewNotFound(k.GroupResource(), p.name)
		}
		return notFound()
	}
	c := &call{h: h, w: w, r: r, user: user, path: p, kind: k, sent: k.Sent(p.subresource), q: q, req: &client.Request{
		Kind: k, Subresource: p.subresource, Namespace: p.namespace, Name: p.name,
	}}
	if k.Deprecation != "" {
		w.deprecated = k
	}
	handler, handled := k.Handlers[p.subresource]
	if handled && w.part != nil {
		return apierrors.NewBadRequest(k.String() + "/" + p.subresource + " cannot be part of a transaction")
	}
	if c.explains() && (handled || w.part != nil || p.name == "" && r.Method != http.MethodPost || p.watch || streams(p.subresource) || p.subresource == subHistory) {
		return apierrors.NewBadRequest("explain: only requests for one object can be explained; nothing was done")
	}
	if handled {
		return c.handle(handler)
	}
	if err := c.begin(); err != nil {
		return err
	}
	if k.Is(kind.Pod.Kind()) && nodeproxy.Serves(p.subresource) || p.subresource == "proxy" {
		return c.connect()
	}
	if p.subresource == subHistory {
		return c.history()
	}
	err = c.serve()
	if k.IsDynamic() && apierrors.IsNotFound(err) && apierrors.HasStatusCause(err, metav1.CauseTypeUnexpectedServerResponse) {
		return h.notFoundPage(w, r) // its definition has just gone
	}
	return err
}

// declares reports whether a kind has a subresource.
func declares(k *kind.Kind, subresource string) bool {
	return subresource == "status" && k.Status || slices.Contains(k.SubresourceNames(), subresource) // the list takes sorting
}

// methods says what a subresource is used for.
func methods(subresource string) []string { return kind.SubresourceMethods(subresource) }

func (c *call) serve() error {
	if d := c.kind.Deprecation; d != "" {
		warn(c.w, []string{d})
	}
	if c.path.watch {
		return c.watchPath()
	}
	if c.path.subresource != "" && !slices.Contains(methods(c.path.subresource), c.r.Method) {
		return methodNotAllowed()
	}
	collection := c.path.name == ""
	if c.path.subresource == "" && !c.kind.Serves(c.verb(collection)) {
		return methodNotAllowed()
	}
	// Without a namespace the objects of a namespaced kind can be listed, and nothing else.
	everywhere := collection && c.kind.Namespaced && c.path.namespace == ""
	if err := c.routed(); err != nil {
		return err
	}
	switch {
	case c.r.Method == http.MethodGet || c.r.Method == http.MethodHead:
		if !collection {
			return c.get()
		}
		return c.list()
	case everywhere:
		return methodNotAllowed()
	case c.r.Method == http.MethodPost && (collection || c.path.subresource != ""):
		return c.create()
	case c.r.Method == http.MethodPut && !collection:
		return c.update()
	case c.r.Method == http.MethodPatch && !collection:
		return c.patch()
	case c.r.Method == http.MethodDelete && c.path.subresource == "":
		if collection {
			return c.deleteCollection()
		}
		return c.delete()
	}
	return methodNotAllowed()
}

// verb is what the request wants of the objects themselves.
func (c *call) verb(collection bool) string { return verbOf(c.r.Method, c.q, collection) }

// client carries the call's request.
func (c *call) client() client.Client {
	c.recordDecision()
	if c.w.part != nil {
		return c.w.part
	}
	return c.h.cfg.Client(c.user)
}

// negotiate chooses the answer's form before anything is done, so that a 406 has no effects.
func (c *call) negotiate() (form, error) {
	f, err := negotiate(c.r, want{
		protobuf: c.sent.Protobuf() && !c.kind.IsDynamic(), yaml: true, shapes: true, tables: c.hasTable(),
		list: c.req.Verb == client.List || c.req.Verb == client.DeleteCollection,
	})
	c.req.WantForms = true
	if err == nil && f.as == asTable {
		if _, bad := table.ParseInclude(c.q.Get("includeObject")); bad != nil {
			err = apierrors.NewBadRequest("Unable to convert to Table as requested: " + bad.Error())
		}
	}
	return f, err
}

func (c *call) get() error {
	f, err := c.negotiate()
	if err != nil {
		return err
	}
	if c.req.List.ResourceVersion, err = revision(c.q.Get("resourceVersion")); err != nil {
		return err
	}
	if c.q.Get("resourceVersionMatch") == string(metav1.ResourceVersionMatchExact) { // which kube-apiserver knows for lists alone
		c.req.List.ResourceVersionMatch = metav1.ResourceVersionMatchExact
	}
	c.req.Verb = client.Get
	return c.answer(f, http.StatusOK)
}

func (c *call) list() error {
	opts, err := listOptions(c.q)
	if err != nil {
		return err
	}
	c.req.List = opts
	if opts.Watch {
		return c.watch()
	}
	c.req.Verb = client.List
	f, err := c.negotiate()
	if err != nil {
		return err
	}
	resp, err := c.client().Do(c.r.Context(), c.req)
	if err != nil {
		return err
	}
	warn(c.w, resp.Warnings)
	return c.h.writeList(c.w, c.r, f, c.kind, resp)
}

// hasTable reports whether kube-apiserver can answer the request with a Table.
func (c *call) hasTable() bool {
	if c.path.subresource == "status" {
		return c.kind.Group != "resource.k8s.io" && c.kind.Group != "apiregistration.k8s.io"
	}
	return c.path.subresource == "" || c.path.subresource == "scale"
}

// routed rejects what kube-apiserver's router rejects for built-in kinds: HEAD, and an Accept header that matches only as application/*.
func (c *call) routed() error {
	if c.kind.IsDynamic() || !c.kind.Protobuf() {
		return nil
	}
	if c.r.Method == http.MethodHead {
		return methodNotAllowed()
	}
	accept := strings.Join(c.r.Header.Values("Accept"), ",")
	if strings.Contains(accept, "application/*") && !slices.ContainsFunc([]string{"*/*", mediaJSON, mediaYAML, mediaProtobuf}, func(m string) bool { return strings.Contains(accept, m) }) {
		return unrouted(http.StatusNotAcceptable, "406: Not Acceptable\n\nAvailable representations: "+mediaJSON+", "+mediaYAML+", "+mediaProtobuf)
	}
	return nil
}

// watchPath answers the older form of a watch, whose path may name one object.
func (c *call) watchPath() error {
	if c.path.subresource != "" {
		return notFound()
	}
	if c.r.Method != http.MethodGet && c.r.Method != http.MethodHead {
		return methodNotAllowed()
	}
	err := c.authorized(client.Watch) // The client would take a name from the field selector, which does not count in this form.
	if err != nil {
		return err
	}
	c.q.Set("watch", "true")
	if c.req.List, err = listOptions(c.q); err != nil {
		return err
	}
	if name := c.path.name; name != "" {
		asked, err := fields.ParseSelector(c.req.List.FieldSelector)
		if err != nil {
			return apierrors.NewBadRequest("fieldSelector: " + err.Error())
		}
		if chosen, ok := asked.RequiresExactMatch("metadata.name"); !asked.Empty() && (!ok || chosen != name) {
			return apierrors.NewBadRequest("fieldSelector metadata.name doesn't match requested name")
		}
		if asked.Empty() {
			c.req.List.FieldSelector = fields.OneTermEqualSelector("metadata.name", name).String()
		}
		c.req.Name = ""
	}
	return c.watch()
}

// answer carries the request and writes the object that comes back.
func (c *call) answer(f form, code int) error {
	if done, err := c.explained(); done {
		return err
	}
	resp, err := c.client().Do(c.r.Context(), c.req)
	if err != nil {
		return err
	}
	warn(c.w, resp.Warnings)
	if resp.Created {
		code = http.StatusCreated
	}
	if resp.Object == nil || c.path.subresource == "binding" || c.path.subresource == "eviction" {
		return c.h.writeStatus(c.w, c.r, code, metav1.Status{Status: metav1.StatusSuccess, Code: int32(code)})
	}
	k := c.sent
	if c.sent != c.kind && reflect.TypeOf(resp.Object) == c.kind.GoType() {
		k = c.kind
	}
	return c.h.writeObject(c.w, c.r, code, f, k, resp.Object, resp.Forms)
}
