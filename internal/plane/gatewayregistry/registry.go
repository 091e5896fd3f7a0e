package gatewayregistry

import (
	"context"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/unit/agents"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/internal/unit/gateways"
)

// reportPath is where the leader takes a gateways.Received from the other members.
const reportPath = "/gateway"

// readTimeout bounds the reads for one list.
const readTimeout = time.Second

// Config is a Registry's view of the control plane.
type Config struct {
	Agents      []agents.Config
	Client      client.Client
	Credentials *clusterpki.Credentials // nil without an HTTPS API
	Evidence    *evidence.Store
	Authorize   func(context.Context, authz.Attributes) (authz.Decision, error)

	// Ready is closed once the control plane has started.
	Ready <-chan struct{}

	// Monitor returns that of the current leadership term, or nil without Agents. It runs only while this member leads.
	Monitor func() *gateways.Monitor
}

// Registry lists the gateways and takes their reports. It is safe for concurrent use.
type Registry struct {
	cfg     Config
	leads   func() bool
	setsOf  map[*kind.Kind]*kind.Kind // for each kind of units that has sets
	forward func(context.Context, gateways.Received) (struct{}, error)
}

// New creates a Registry, and registers its path with link.
func New(link *membership.Link, cfg Config) *Registry {
	g := &Registry{cfg: cfg, leads: link.Leads, setsOf: map[*kind.Kind]*kind.Kind{}}
	for _, pool := range cfg.Agents {
		for _, units := range pool.Runs {
			if declared := units.Untyped(); declared.Sets != nil {
				g.setsOf[declared.Kind.Kind()] = declared.Sets
			}
		}
	}
	g.forward = link.OnLeader(reportPath, g.receive)
	return g
}
