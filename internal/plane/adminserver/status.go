package adminserver

import (
	"context"
	"net/http"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/gatewayregistry"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/unit/agents"
	"github.com/keelson-dev/keelson/store"
)

// Status serves the state of the cluster, as this member sees it.
type Status struct {
	Store    *store.Store
	Pools    *agents.Pools
	Gateways *gatewayregistry.Registry

	Members    func(context.Context) ([]membership.Member, error)
	Storage    func() *adminapi.Storage
	Backups    func(context.Context) *adminapi.Backups // inspects the storage, which also updates OwnReport
	CARotation func() (step, other string)
	OwnReport  func() problems.Report

	*guard
}

func (s *Status) serveStatus(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	a := authz.Attributes{User: user, Verb: "get", Path: adminapi.StatusPath}
	if err := s.require(r, a, "a ClusterRole with the verb get and this path in nonResourceURLs"); err != nil {
		return nil, err
	}
	members, err := s.Members(r.Context())
	if err != nil {
		return nil, err
	}

	status := adminapi.Status{Storage: s.Storage(), Backups: s.Backups(r.Context()), UnreportedAgents: s.Pools.Unreported()}
	status.HeldRuns, status.HeldStarts = s.Pools.RestoreHolds(r.Context())
	status.Gateways = s.Gateways.List(r.Context())
	status.Founders = membership.Founders(r.Context(), s.Store)
	for _, m := range members {
		status.Members = append(status.Members, adminapi.Member(m))
	}
	status.CARotation, _ = s.CARotation()

	own := s.OwnReport()
	status.Member, status.Certificates, status.Problems = own.Member, own.Certificates, own.Health
	return status, nil
}
