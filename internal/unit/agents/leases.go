package agents

import (
	"context"
	"fmt"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// guardLease returns why a write of a Lease in agentapi.LeaseNamespace is denied, or "". Any controller that elects a leader may have the
// permission to write Leases, so those that hold data records, drains and the states of agents need an additional permission.
func (p *Pools) guardLease(ctx context.Context, r *admission.Request) (denial string, err error) {
	old, _ := r.Old.(*coordinationv1.Lease)
	name := r.Name
	if old != nil {
		name = old.Name
	}
	if id, ok := agentapi.Parse(r.User.Name, r.User.Groups); ok && name == id.Lease() {
		return "", nil
	}
	for _, pool := range p.all {
		if agentapi.IsDataLease(name) {
			everything := authz.Attributes{Verb: "*", Group: "*", Resource: "*"}
			if ok, err := permits(ctx, r, everything); !ok {
				return "it is a record of lasting data, which only a cluster-admin may write", err
			}
			return "", nil
		}
		agentName, ok := agentapi.NameOfLease(name, pool.resource)
		if !ok {
			agentName, ok = agentapi.NameOfDrainLease(name, pool.resource)
		}
		if !ok {
			continue
		}
		drain := authz.Attributes{Verb: "patch", Group: pool.Kind.Group, Resource: pool.Kind.Plural, Name: agentName}
		if ok, err := permits(ctx, r, drain); !ok {
			return fmt.Sprintf("it belongs to %s %s, so writing it also needs the permission to patch that", pool.Kind.Name, agentName), err
		}
	}
	return "", nil
}

// permits reports whether the user of a request also has another permission.
func permits(ctx context.Context, r *admission.Request, a authz.Attributes) (bool, error) {
	if r.Authorizer == nil || r.User.In(authn.GroupMasters) {
		return true, nil
	}
	a.User = r.User
	decision, err := r.Authorizer.Authorize(ctx, a)
	return decision.Allowed, err
}
