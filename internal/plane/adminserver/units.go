package adminserver

import (
	"context"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/gatewayregistry"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/unit/agents"
	"github.com/keelson-dev/keelson/scheduler"
)

// The paths that the leader serves to the other members.
const (
	explainPath  = "/explain"
	capacityPath = "/capacity"
	chartsPath   = "/charts"
)

// Explainer is the leader's controllers and schedulers. The methods are as in package controlplane.
type Explainer interface {
	Explain(ctx context.Context, unit kind.Instance) (*scheduler.Explanation, error)
	ExplainObject(ctx context.Context, obj kind.Instance) (controller.Explanation, error)
}

// Units serves what the controllers and schedulers know of units and other objects: explanations, capacity, charts and directories.
type Units struct {
	Explainer Explainer
	Agents    []agents.Config
	Workload  scheduler.Workload
	Pools     *agents.Pools
	Gateways  *gatewayregistry.Registry
	Client    client.Client
	ClientFor func(authn.User) client.Client
	Served    func() *kind.Set

	// Scheduler waits for that of a pool of agents, or of Workload. It fails on a member that does not lead.
	Scheduler func(ctx context.Context, pool string) (*scheduler.Scheduler, error)

	// Machines returns the kind with a resource name, and the scheduler that places units on its objects, or nil.
	Machines func(resource string) (*kind.Kind, *scheduler.Scheduler)

	// MemberURLs returns where a client can try to reach the leader.
	MemberURLs func(context.Context) ([]string, error)

	*guard
	problems *Problems
	leads    func() bool

	// These run on the leader.
	askExplanation func(context.Context, explainQuery) (adminapi.Explanation, error)
	askCapacity    func(context.Context, capacityQuery) (adminapi.Capacity, error)
	askCharts      func(context.Context, chartsQuery) (adminapi.Charts, error)
}

func (u *Units) connect(link *membership.Link, problems *Problems) {
	u.problems, u.leads = problems, link.Leads
	u.askExplanation = link.OnLeader(explainPath, u.explanation)
	u.askCapacity = link.OnLeader(capacityPath, u.capacity)
	u.askCharts = link.OnLeader(chartsPath, u.charts)
}
