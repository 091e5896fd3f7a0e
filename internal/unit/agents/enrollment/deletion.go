package enrollment

import (
	"context"
	"slices"
	"strings"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/store"
)

// maxOrigins limits the instances that are remembered for a name.
const maxOrigins = 16

// End returns the writes with which the deletion of any object ends the enrollments under its name, if it is an agent's. That includes
// those of replaced machines, which only the agent's Lease keeps out. obj may be nil.
func (p *Registry) End(ctx context.Context, k *kind.Kind, name string, obj kind.Instance) (ops []store.Op, _ error) {
	if k.Namespaced || p.Pools[k.String()] == nil || ctx.Value(fleet.OwnWrite{}) != nil {
		return nil, nil
	}
	id := agentapi.ID{Resource: k.String(), Name: name}
	lease, err := p.Leases().Get(ctx, agentapi.LeaseNamespace, id.Lease())
	if client.IgnoreNotFound(err) != nil {
		return nil, err
	}

	for _, id.Instance = range originsOf(obj, lease) {
		op, err := p.Credentials.EndEnrollment(ctx, id)
		if err != nil {
			return nil, err
		}
		ops = append(ops, op)
	}
	return ops, nil
}

// originsOf returns the instances that have had a name, without their labels, and the current one last. Either argument may be nil.
func originsOf(obj kind.Instance, lease *coordinationv1.Lease) (origins []string) {
	var instances []string
	if obj != nil {
		annotations := obj.GetAnnotations()
		instances = append(strings.Split(annotations[agentapi.FormerAnnotation], ","), annotations[agentapi.InstanceAnnotation])
	}
	if lease != nil {
		instances = append(instances, fleet.Holder(lease))
	}

	for _, instance := range slices.Backward(instances) {
		// An agent chooses the annotations with which it registers, and must not make its deletion fail.
		origin := agentapi.ID{Instance: instance}.Origin()
		plausible := origin != "" && len(origin) <= 64
		if plausible && len(origins) < maxOrigins && !slices.Contains(origins, origin) {
			origins = append(origins, origin)
		}
	}
	slices.Reverse(origins)
	return origins
}

// predecessors returns the value of agentapi.FormerAnnotation after a candidate has taken the name.
func (c *candidate) predecessors() string {
	isOwn := func(origin string) bool { return origin == c.id.Origin() }
	return strings.Join(slices.DeleteFunc(originsOf(c.object, c.lease), isOwn), ",")
}
