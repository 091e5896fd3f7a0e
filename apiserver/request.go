package apiserver

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	oteltrace "go.opentelemetry.io/otel/trace"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/internal/budget"
	"github.com/keelson-dev/keelson/apiserver/internal/objectmeta"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
	"github.com/keelson-dev/keelson/store"
)

// The subresources that the pipeline itself serves.
const (
	subStatus   = "status"
	subScale    = "scale"
	subBinding  = "binding"
	subEviction = "eviction"
	subFinalize = "finalize"
	subToken    = "token"
)

// call is one request in the pipeline. It belongs to one goroutine.
type call struct {
	server   *Server
	cache    *cache
	kind     *kind.Kind // in the version of the request
	user     authn.User
	req      client.Request     // a shallow copy; Object is still the caller's
	taken    bool               // req.Object is the server's own, and has been changed
	applied  bool               // the object is the outcome of a server-side apply, which has settled who manages its fields
	raced    bool               // the last attempt to create found the name taken; a webhook's AlreadyExists does not count
	listed   types.UID          // of the object that a deletecollection has found under the name
	warnings []string           // of the last attempt
	sloppy   []error            // how a patch is written, where that is not an error by itself
	ignored  []string           // fields of a patch that do not exist, when the client wants a warning only
	admitted bool               // plugins were asked about what the subresource was sent; the write follows from that
	said     []string           // what they warned of
	asked    *admission.Request // what they accepted last; nil: nothing
	hold     *hold              // of the write in progress; nil if it stores the declared version
	encoded  []byte             // a new object's stored form, when it was needed earlier
	claims   []string           // names that the last attempt wanted for the object, which had not had them
	refused  []string           // claims of the attempt before that, if one of them was taken

	mended       *entry   // the object that the request writes, if that cannot be converted to the storage version
	mendedClaims []string // what it holds

	undecodable undecodable.Policy // for objects that the caller's Go type cannot hold

	paid charges // to the budget of the server
	cost int64   // of the stored form that checkStored has seen last

	before func(old kind.Instance, at metav1.Time) kind.Instance  // what a delete notes on the object; nil: nothing
	guard  func(ctx context.Context, old *entry) (*beside, error) // decides for each attempt of a delete what else it writes, or refuses; nil: nothing
	beside []beside                                               // what the attempt's transaction writes beside the object; nil: nothing
	ops    []store.Op                                             // what it writes outside of the API
	along
}

// along is what some calls have beside them.
type along struct {
	joint *joint // where it meets the other writes of its transaction; nil: it is alone
	place int    // of the request in the transaction
	trace *trace // who writes its way down; nil: nobody
}

// do carries any request but a watch through the pipeline.
func (s *Server) do(ctx context.Context, user authn.User, req *client.Request) (*client.Response, error) {
	return s.doWith(ctx, user, req, along{})
}

func (s *Server) doWith(ctx context.Context, user authn.User, req *client.Request, with along) (_ *client.Response, err error) {
	if s.tracer != nil && writes(req.Verb) {
		var span oteltrace.Span
		ctx, span = s.startWrite(ctx, user, req)
		defer func() { tracing.End(span, err) }()
	}
	relayed := private.Of(&s.cfg).Relayed
	if s.cfg.Audit.InProcess(writes(req.Verb)) || (s.cfg.Audit != nil && relayed != nil && relayed(ctx)) {
		var record *audit.Record
		ctx, record = s.record(ctx, user, req)
		defer func() { finish(record, err) }()
	}
	if writes(req.Verb) {
		var hold *budget.Hold
		if ctx, hold, err = s.chargeCaller(ctx, req); err != nil {
			return nil, err
		}
		defer hold.Close()
	}
	for {
		c, err := s.enter(ctx, user, req, req.Verb)
		if err != nil {
			return nil, err
		}
		if c.along = with; c.trace != nil {
			c.trace.allowed(ctx, c)
		}
		resp, err := c.route(ctx)
		if errors.Is(err, errRetired) { // to what the kind is now, or to 404
			if c.taken {
				again := *req
				if again.Object, err = req.Again(); err != nil {
					return nil, err
				}
				req = &again
			}
			continue
		}
		if warnings := slices.Concat(c.ignored, c.said, c.warnings); err != nil && len(warnings) > 0 {
			if warned := (*client.WarnedError)(nil); errors.As(err, &warned) {
				warnings = append(warnings, warned.Warnings...)
			}
			return nil, &client.WarnedError{Err: err, Warnings: warnings}
		}
		if err != nil {
			return nil, err
		}
		resp.Warnings = append(append(c.ignored, c.said...), c.warnings...)
		if d := c.kind.Deprecation; d != "" {
			resp.Warnings = append([]string{d}, resp.Warnings...)
		}
		c.formsOf(resp)
		return resp, c.answer(resp)
	}
}

// formsOf finds the encodings of what was just written: it is in the cache, where watchers take them from.
func (c *call) formsOf(resp *client.Response) {
	if !c.req.WantForms || resp.Forms != nil || resp.Object == nil {
		return
	}
	e := c.cache.get(c.cache.key(resp.Object.GetNamespace(), resp.Object.GetName()))
	if e != nil && e.as(c.kind) == resp.Object {
		resp.Forms = e.forms(c.kind)
	}
}

// enter finds the kind, checks that the request makes sense, and authorizes it.
func (s *Server) enter(ctx context.Context, user authn.User, req *client.Request, verb client.Verb) (*call, error) {
	c := &call{req: *req}
	if err := c.enter(ctx, s, user, verb); err != nil {
		return nil, err
	}
	return c, nil
}

// enter is Server.enter for a call that has nothing but its request.
func (c *call) enter(ctx context.Context, s *Server, user authn.User, verb client.Verb) error {
	if !s.serving.Load() {
		if err := s.Ready(ctx); err != nil {
			return err
		}
	}
	req := &c.req
	if req.Kind == nil {
		return badRequest("the request names no kind")
	}
	now := s.served.Load()
	k, ok := now.kinds.Find(req.Kind)
	if !ok {
		return apierrors.NewGenericServerResponse(404, string(verb), req.Kind.GroupResource(), req.Name,
			fmt.Sprintf("%s %s is not served here", req.Kind.APIVersion(), req.Kind.Name), 0, true)
	}
	c.server, c.cache, c.kind, c.user = s, now.cache(k), k, user
	if err := c.adopt(ctx); err != nil {
		return err
	}
	if err := c.address(verb); err != nil {
		return err
	}
	if err := c.authorize(ctx, verb); err != nil {
		return err
	}
	return c.checkOptions(verb)
}

// address settles which namespace and name the request is about.
func (c *call) address(verb client.Verb) error {
	collection := false
	switch verb {
	case client.List, client.Watch, client.DeleteCollection:
		collection = true
	case client.Create:
		if c.req.Object == nil {
			return badRequest("create %s: the request has no object", c.kind)
		}
		if c.req.Name == "" {
			c.req.Name = c.req.Object.GetName()
		}
		if c.req.Namespace == "" && c.kind.Namespaced {
			c.req.Namespace = c.req.Object.GetNamespace()
		}
	case client.Update:
		if c.req.Object == nil {
			return badRequest("update %s: the request has no object", c.kind)
		}
		if c.req.Object.GetName() == "" && c.req.Subresource != subScale {
			return badRequest("the name of the object (%s based on URL) was undeterminable: name must be provided", c.req.Name)
		}
	}
	if !c.kind.Namespaced && (verb == client.Create || verb == client.Update || verb == client.Patch) {
		c.req.Namespace = "" // Clients take it from the object, where it is ignored.
	}
	if obj := c.req.Object; obj != nil && (verb == client.Create || verb == client.Update) {
		if ns := obj.GetNamespace(); c.kind.Namespaced && ns != "" && ns != c.req.Namespace {
			return badRequest("the namespace of the object is %q and that of the request %q: they must be the same", ns, c.req.Namespace)
		}
		if name := obj.GetName(); name != "" && name != c.req.Name && c.req.Subresource != subToken {
			return badRequest("the name of the object is %q and that of the request %q: they must be the same", name, c.req.Name)
		}
	}
	switch {
	case !c.kind.Namespaced && c.req.Namespace != "":
		return badRequest("%s belong to the whole cluster: the request may not have a namespace, it has %q", c.kind, c.req.Namespace)
	case c.kind.Namespaced && c.req.Namespace == "" && !collection:
		return badRequest("%s belong to a namespace: the request must have one", c.kind)
	case c.req.Name == "" && !collection && verb != client.Create:
		return badRequest("%s %s: a name is required", verb, c.kind)
	}
	return nil
}

// authorize asks whether the user may do this.
func (c *call) authorize(ctx context.Context, verb client.Verb) error {
	if c.server.authorizer == nil {
		return nil
	}
	a := c.attributes(verb)
	d, err := c.server.authorizer.Authorize(ctx, a)
	switch {
	case err != nil:
		return authz.Forbidden(a, err.Error())
	case !d.Allowed:
		return authz.Forbidden(a, d.Reason)
	}
	return nil
}

// attributes are what the authorizer is asked about.
func (c *call) attributes(verb client.Verb) authz.Attributes {
	a := authz.Attributes{
		User: c.user, Verb: string(verb), Group: c.kind.Group, Version: c.kind.Version, Resource: c.kind.Plural,
		Subresource: c.req.Subresource, Namespace: c.req.Namespace, Name: c.req.Name,
	}
	if c.req.Verb == client.Create && c.req.Subresource == "" {
		a.Name = "" // The URL of a POST has no name. An update or an apply that creates the object is authorized with its name.
	}
	if c.kind.Plural == "namespaces" && !c.kind.Namespaced { // A RoleBinding in a namespace applies to the Namespace itself.
		a.Namespace = a.Name
	}
	if verb == client.List || verb == client.Watch || verb == client.DeleteCollection {
		c.restrict(&a)
	}
	return a
}

// restrict says what a collection's selectors leave of it. A field selector that leaves one object gives its name: with it, a rule that
// names objects allows to list and watch them, as upstream. Selectors that can't be read are refused later.
func (c *call) restrict(a *authz.Attributes) {
	if text := c.req.List.FieldSelector; text != "" {
		if sel, err := fields.ParseSelector(text); err == nil {
			a.Fields = sel.Requirements()
			if name, ok := sel.RequiresExactMatch("metadata.name"); ok && a.Name == "" && a.Verb != string(client.DeleteCollection) {
				a.Name = name
			}
		}
	}
	if text := c.req.List.LabelSelector; text != "" {
		if sel, err := labels.Parse(text); err == nil {
			a.Labels, _ = sel.Requirements()
		}
	}
}

// route hands the request to what serves it.
func (c *call) route(ctx context.Context) (*client.Response, error) {
	verb := c.req.Verb
	if verb == client.Update { // The warning comes with every response, even if the object is missing or has changed.
		c.said = objectmeta.DropDuplicateOwners(&metav1.ObjectMeta{OwnerReferences: c.req.Object.GetOwnerReferences()}, beforeAdmission)
	}
	switch sub := c.req.Subresource; {
	case c.kind.Is(kind.ComponentStatus.Kind()):
		return c.components(ctx)
	case !c.hasSubresource():
		return nil, c.noSubresource()
	case verb == client.Create && (sub == subBinding || sub == "" && c.kind.Is(kind.Binding.Kind())):
		return c.bind(ctx)
	case verb == client.Create && sub == subEviction:
		return c.evict(ctx)
	case verb == client.Create && sub == subToken:
		return c.issueToken(ctx)
	case verb == client.Update && sub == subFinalize:
		return c.finalize(ctx)
	case sub == subBinding, sub == subEviction, sub == subToken, sub == subFinalize: // They have no other verb.
	case verb == client.Get && sub == subScale:
		return c.getScale(ctx)
	case verb == client.Update && sub == subScale:
		return c.updateScale(ctx)
	case verb == client.Patch && sub == subScale:
		return c.patchScale(ctx)
	case verb == client.Get:
		return c.get(ctx)
	case verb == client.Update:
		return c.update(ctx)
	case verb == client.Patch:
		return c.patch(ctx)
	case sub != "": // The remaining verbs are for the resource itself.
	case verb == client.List:
		return c.list(ctx)
	case verb == client.Create:
		return c.createFrom(ctx, c.object)
	case verb == client.Delete:
		return c.delete(ctx)
	case verb == client.DeleteCollection:
		return c.deleteCollection(ctx)
	}
	return nil, apierrors.NewMethodNotSupported(c.kind.GroupResource(), string(verb))
}

// hasSubresource reports whether the kind has the request's subresource, if it names one.
func (c *call) hasSubresource() bool {
	switch c.req.Subresource {
	case subStatus:
		return c.kind.Status
	case subScale:
		return c.kind.Scale != nil
	case subBinding, subEviction:
		return c.kind.Is(kind.Pod.Kind())
	case subToken:
		return c.kind.Is(kind.ServiceAccount.Kind())
	case subFinalize:
		return c.kind.Is(kind.Namespace.Kind())
	}
	_, ok := c.kind.Parts[c.req.Subresource]
	return ok || c.req.Subresource == ""
}

func (c *call) noSubresource() error {
	return apierrors.NewGenericServerResponse(404, string(c.req.Verb), c.kind.GroupResource(), c.req.Name,
		fmt.Sprintf("%s have no subresource %q here", c.kind, c.req.Subresource), 0, true)
}

// checkObject checks that the request's object is of the kind's Go type.
func (c *call) checkObject() error {
	if got, want := reflect.TypeOf(c.req.Object), c.kind.GoType(); got != want {
		return badRequest("%s %s: the object is a %v, must be a %v", c.req.Verb, c.kind, got, want)
	}
	if gvk := c.req.Object.GetObjectKind().GroupVersionKind(); gvk.Kind != "" && gvk != c.kind.GroupVersionKind() {
		return badRequest("%s %s: the object says that it is a %s", c.req.Verb, c.kind, gvk)
	}
	return nil
}

// object is the request's object to work with: a copy, unless the client gave it away. Each call answers another one.
func (c *call) object() (kind.Instance, error) {
	if err := c.checkObject(); err != nil {
		return nil, err
	}
	obj := c.req.Object
	switch {
	case c.req.Again == nil:
		if c.req.Subresource == subStatus {
			obj = statusAndMetadata(obj) // nobody asks for the rest
			obj.SetManagedFields(nil)
		}
		var err error
		if obj, err = c.sent(obj); err != nil {
			return nil, err
		}
	case c.taken:
		var err error
		if obj, err = c.req.Again(); err != nil {
			return nil, err
		}
	default:
		c.taken = true
	}
	c.kind.Stamp(obj)
	return c.kind.WithoutLaterFields(obj), nil
}

// sent is a copy of a caller's object, as it would come from the network. Maps may hold anything: of them, the kind keeps what its schema knows.
func (c *call) sent(obj kind.Instance) (kind.Instance, error) {
	if !c.kind.IsDynamic() {
		return withoutEmptyData(c.kind.Copy(obj)), nil
	}
	own, err := retype(kind.Shallow(obj), c.kind, c.kind)
	if err != nil {
		return nil, badRequest("%v", err)
	}
	return own, nil
}

// withoutEmptyData drops the empty maps that validation tells from absent ones, and that a Go client never sends over the network.
func withoutEmptyData(obj kind.Instance) kind.Instance {
	switch o := obj.(type) {
	case *corev1.ConfigMap:
		o.Data, o.BinaryData = nilIfEmpty(o.Data), nilIfEmpty(o.BinaryData)
	case *corev1.Secret:
		o.Data = nilIfEmpty(o.Data)
	}
	return obj
}

func nilIfEmpty[V any](m map[string]V) map[string]V {
	if len(m) == 0 {
		return nil
	}
	return m
}

// current answers the newest state of the named object, in the version of the request.
func (c *call) current(ctx context.Context) (*entry, error) {
	if _, err := c.server.feed.current(ctx); err != nil {
		return nil, err
	}
	return c.lastKnown(ctx)
}

// lastKnown is current without waiting for the cache to catch up.
func (c *call) lastKnown(ctx context.Context) (*entry, error) {
	if c.cache.retired.Load() {
		return nil, errRetired
	}
	e := c.cache.get(c.cache.key(c.req.Namespace, c.req.Name))
	if e == nil {
		var err error
		if e, err = c.missing(ctx); err != nil {
			return nil, err
		}
	}
	if err := c.chargeStored(ctx, e); err != nil {
		return nil, err
	}
	obj, err := c.form(ctx, e)
	if err != nil || obj == e.obj {
		return e, err
	}
	return &entry{key: e.key, obj: obj, rev: e.rev, raw: e.raw, stored: e}, nil
}

// stream authorizes a request that goes to a node agent.
func (l *local) stream(ctx context.Context, verb client.Verb, subresource, namespace, pod string) error {
	req := client.Request{Verb: client.Get, Kind: kind.Pod.Kind(), Subresource: subresource, Namespace: namespace, Name: pod}
	c, err := l.server.enter(ctx, l.user, &req, client.Get)
	if err != nil {
		return err
	}
	if verb != client.Get {
		if err := c.authorize(ctx, verb); err != nil {
			return err
		}
	}
	if l.server.nodes == nil {
		return unavailable("this server reaches no node agents: set apiserver.Config.Nodes")
	}
	return nil
}

// The Go types of subresources that are no kinds of their own.
var (
	_ kind.Instance = (*autoscalingv1.Scale)(nil)
	_ kind.Instance = (*corev1.Binding)(nil)
)
