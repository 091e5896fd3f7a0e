package plane

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// maxNamedChecks bounds the authorizations of single objects in one request. Further problems count as hidden.
const maxNamedChecks = 500

// serveProblems serves every authenticated user.
func (c *Core) serveProblems(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx, values := audit.With(r.Context(), nil), r.URL.Query() // no single decision describes the request
	object := adminapi.ProblemObject{Resource: values.Get("resource"), Namespace: values.Get("namespace"), Name: values.Get("name")}
	if object != (adminapi.ProblemObject{}) && object.Resource == "" {
		return nil, fmt.Errorf("%w: namespace is %q and name is %q: want a resource with them", clusterpki.ErrInvalid,
			object.Namespace, object.Name)
	}
	if private.Of(c.Server).Quorum().Err() != nil { // it may have missed revocations, so reveal no more than any other response
		lost := problems.WithoutQuorum(problems.Facts{}, c.outages.since(), c.outages.hasLasted())
		list := problems.Query{Object: object}.Select(lost, nil)
		list.Incomplete = "this member has no quorum"
		return list, nil
	}
	v := c.newViewer(user)
	v.seesCluster = c.allows(ctx, authz.Attributes{User: user, Verb: "get", Path: adminapi.StatusPath})
	if values.Has("refresh") && !v.seesCluster {
		message := fmt.Sprintf("user %q may not use the parameter refresh: that takes the verb get on %s", user.Name, adminapi.StatusPath)
		return nil, refusal(http.StatusForbidden, "Forbidden", message)
	}
	if object.Resource != "" && !v.sees(ctx, object) { // a count would reveal information about an object that the user cannot read
		list := problems.Query{}.Select(nil, nil)
		list.Incomplete = "you may not read that object"
		return list, nil
	}
	read := c.listProblems
	if values.Has("inherited") {
		read = v.listWithInherited
	}
	list, err := read(ctx, problems.Query{Object: object, Refresh: values.Has("refresh")})
	list.Current = slices.DeleteFunc(list.Current, func(p adminapi.Problem) bool {
		if qualifiesList(p) || v.sees(ctx, p.Object) {
			return false
		}
		list.Hidden.Add(p.Severity)
		return true
	})
	list.Ended = slices.DeleteFunc(list.Ended, func(p adminapi.Problem) bool { return !v.sees(ctx, p.Object) })
	list.Current, list.Ended = v.redact(ctx, list.Current), v.redact(ctx, list.Ended)
	return list, err
}

// qualifiesList reports whether a problem means that the list may lack others. Every user sees it.
func qualifiesList(p adminapi.Problem) bool {
	return p.Cause == problems.NoQuorum || p.Cause == problems.ControllersUnreachable || p.Cause == problems.ListOutdated
}

// viewer decides which problems a user sees in one request.
type viewer struct {
	core        *Core
	user        authn.User
	seesCluster bool
	decisions   map[adminapi.ProblemObject]bool // a key without a name stands for all objects of a resource in a namespace
	named       int
}

func (c *Core) newViewer(user authn.User) *viewer {
	return &viewer{core: c, user: user, decisions: map[adminapi.ProblemObject]bool{}}
}

// listWithInherited is listProblems with the fields Inherited and Incomplete. Only those are already limited to what the user sees.
func (v *viewer) listWithInherited(ctx context.Context, q problems.Query) (adminapi.ProblemList, error) {
	c := v.core
	whole, err := c.listProblems(ctx, problems.Query{Refresh: q.Refresh, Whole: true, Namespace: q.Object.Namespace})
	if err != nil {
		return adminapi.ProblemList{}, err
	}
	list := q.Select(whole.Current, whole.Ended)
	if whole.Omitted != (adminapi.ProblemCount{}) { // the list is that of a member of release 896201d6
		if list, err = c.listProblems(ctx, q); err != nil {
			return list, err
		}
		list.Incomplete = "the member that runs the controllers has an earlier release, and lists only some of the problems"
	}
	if at := slices.IndexFunc(whole.Current, qualifiesList); at >= 0 {
		list.Incomplete = whole.Current[at].Message
	}

	reading, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	owners := problems.NewOwners(c.As("apiserver"), c.Server.Kinds().Resources())
	sees := func(o adminapi.ProblemObject) bool { return v.sees(ctx, o) }
	if list.Inherited, err = owners.Inherit(reading, q, whole.Current, sees); err != nil {
		// The error may name what the user cannot read.
		c.log.Debug("cannot read the owners of an object that has a problem", zap.Error(err), logctx.Field(ctx))
		list.Incomplete = cmp.Or(list.Incomplete, "the owners of some objects cannot be read")
	}
	list.Inherited = v.redact(ctx, list.Inherited)
	return list, nil
}

func (v *viewer) sees(ctx context.Context, o adminapi.ProblemObject) bool {
	if o.Resource == "" || o.Resource == problems.MemberResource || o.Resource == gatewayapi.Resource {
		return v.seesCluster
	}
	return v.mayGet(ctx, adminapi.ProblemObject{Resource: o.Resource, Namespace: o.Namespace}) || v.mayGet(ctx, o)
}

// redact removes information about other objects from the problems that the user sees.
func (v *viewer) redact(ctx context.Context, all []adminapi.Problem) []adminapi.Problem {
	dataRecords := adminapi.ProblemObject{Resource: kind.Lease.Kind().String(), Namespace: agentapi.LeaseNamespace}
	for i, p := range all {
		if redacted := problems.WithoutDataOwners(p); redacted != p && !v.mayGet(ctx, dataRecords) {
			all[i] = redacted
		}
	}
	return all
}

func (v *viewer) mayGet(ctx context.Context, o adminapi.ProblemObject) bool {
	if allowed, decided := v.decisions[o]; decided {
		return allowed
	}
	if o.Name != "" {
		if v.named++; v.named > maxNamedChecks {
			return false
		}
	}
	a := authz.Attributes{User: v.user, Verb: "get", Version: "*", Namespace: o.Namespace, Name: o.Name}
	a.Resource, a.Group, _ = strings.Cut(o.Resource, ".")
	v.decisions[o] = v.core.allows(ctx, a)
	if !v.decisions[o] && o.Name == "" { // a list returns whole objects too
		a.Verb = "list"
		v.decisions[o] = v.core.allows(ctx, a)
	}
	return v.decisions[o]
}
