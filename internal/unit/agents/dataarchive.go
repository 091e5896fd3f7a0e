package agents

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
)

// serveArchive serves agentapi.ArchiveSubresource. The request is routed like a request for a unit that is bound to the agent.
func (p *pool) serveArchive(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	name := call.Object.GetName()
	if err := p.requireDataAdmin(ctx, &call); err != nil {
		return nil, err
	}
	if call.Input == nil {
		const text = ` needs a stream: use "data export", "data import" or "data move"`
		return nil, apierrors.NewBadRequest(agentapi.ArchiveSubresource + text)
	}
	var request agentapi.ArchiveRequest
	if json.Unmarshal([]byte(call.Query.Get(agentapi.ArchiveParameter)), &request) == nil && request.Move != nil {
		user := fleet.UserOf(call.User.Username, call.User.UID, call.User.Groups, call.User.Extra)
		driver := datacopy.Pool{Client: p.pools.clientFor(user), Agents: p.Kind, Runs: p.Runs}
		return driver.ServeMove(ctx, *request.Move, call.Input), nil
	}
	own := &unitKind{pool: p, Units: p.Kind, binding: func(kind.Instance) *string { return &name }}
	return own.forward(ctx, http.MethodPost, agentapi.ArchiveSubresource, &call)
}

// requireDataAdmin fails unless the caller may write a record of data, which is how data is removed. A role with every subresource of the
// agents must not read the files of all tenants.
func (p *pool) requireDataAdmin(ctx context.Context, call *kind.Call) error {
	user := fleet.UserOf(call.User.Username, call.User.UID, call.User.Groups, call.User.Extra)
	if user.In(authn.GroupMasters) {
		return nil
	}
	_, err := client.For(p.pools.clientFor(user), kind.Lease).Create(ctx, new(agentapi.DataRecord).InLease(nil), client.DryRun())
	if apierrors.IsForbidden(err) {
		why := fmt.Errorf("only a cluster-admin may export, import or move data, as for removing it: %w", err)
		return apierrors.NewForbidden(p.Kind.GroupResource(), call.Object.GetName(), why)
	}
	return err
}
