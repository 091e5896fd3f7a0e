package diagnosis

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/plane/gatewayregistry"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/unit/agents"
	"github.com/keelson-dev/keelson/internal/unit/agents/enrollment"
	"github.com/keelson-dev/keelson/store"
)

// The paths that members serve to each other.
const (
	listPath   = "/problems" // with a problems.Query: adminapi.ProblemList
	reportPath = "/report"   // problems.Report
)

// Config is a Service's view of the control plane.
type Config struct {
	Store       *store.Store
	Client      client.Client
	Credentials *clusterpki.Credentials // nil without an HTTPS API
	Pools       *agents.Pools
	Enrollments *enrollment.Enrollments
	Gateways    *gatewayregistry.Registry
	Logger      *zap.Logger
	Metrics     prometheus.Registerer

	Served func() *kind.Set       // the kinds that the API serves now
	Judged func() problems.Kinds  // the kinds whose objects can have problems
	Quorum func() context.Context // done while the API server may be behind the other members

	Health    func() error             // all that is wrong with this member
	OwnHealth func() error             // the part of Health that does not come from the store
	Backups   func() *adminapi.Backups // as of the last inspection of the storage; nil without one

	// Keeper returns that of the current leadership term.
	Keeper func() *problems.Keeper

	// OnDemand and Alerts are as in problems.Config. Components notify Alerts when they fail, since that writes nothing.
	OnDemand bool
	Alerts   chan struct{}

	// HasUnits means that a scheduler places something other than pods, or that there are agents.
	HasUnits bool

	// Replicated is closed once the store can have other members.
	Replicated <-chan struct{}
}

// Service is one member's access to the list of problems. It is safe for concurrent use.
type Service struct {
	cfg      Config
	peers    *membership.Link
	outages  outages
	surveyed lastSurvey
}

// New creates a Service, and registers its paths with link.
func New(link *membership.Link, cfg Config) *Service {
	s := &Service{cfg: cfg, peers: link}
	link.Handle(reportPath, func(context.Context, struct{}) (problems.Report, error) { return s.report(s.ownHealth()), nil })
	link.Handle(listPath, func(ctx context.Context, q problems.Query) (adminapi.ProblemList, error) {
		return cfg.Keeper().List(ctx, q)
	})
	return s
}
