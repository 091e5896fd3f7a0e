package agents

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"
	authenticationv1 "k8s.io/api/authentication/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/agents/lastingdata"
)

const (
	// An agent has sizesTimeout to respond, of which it may spend a second on measuring. All agents of a pool together have
	// allSizesTimeout.
	sizesTimeout    = 3 * time.Second
	allSizesTimeout = 10 * time.Second
	maxSizeRequests = 64

	maxSizesBytes = 4 << 20 // ample for agentapi.MaxReportedData
)

// Directories returns the visible directories of lasting data on an agent of a resource, or on all if agentName is empty. It asks the
// agents for the sizes, which are unknown for an agent that does not respond in time.
func (p *Pools) Directories(ctx context.Context, user authn.User, resource, agentName string,
	visible func(units *kind.Kind, namespace string) bool,
) ([]adminapi.Directory, error) {
	pool := p.of(resource)
	if pool == nil || len(pool.Runs) == 0 {
		return nil, nil
	}
	listed, err := pool.records.List(ctx, agentName, visible)
	if err != nil {
		return nil, err
	}
	positions := map[string][]int{}
	for i, dir := range listed {
		positions[dir.Agent] = append(positions[dir.Agent], i)
	}
	ctx, cancel := context.WithTimeout(ctx, allSizesTimeout)
	defer cancel()
	dirs := make([]adminapi.Directory, len(listed))
	var group errgroup.Group
	group.SetLimit(maxSizeRequests)
	for name, own := range positions {
		group.Go(func() error {
			report := pool.askForSizes(ctx, user, name)
			for _, i := range own {
				dirs[i] = report.describe(&listed[i])
			}
			return nil
		})
	}
	return dirs, group.Wait()
}

// sizeReport is the response of an agent.
type sizeReport struct {
	machine string
	sizes   map[string]agentapi.DataSize
	err     error
}

func (p *pool) askForSizes(ctx context.Context, user authn.User, name string) (r sizeReport) {
	ctx, cancel := context.WithTimeout(ctx, sizesTimeout)
	defer cancel()
	lease, err := p.pools.Leases().Get(ctx, agentapi.LeaseNamespace, p.view.LeaseName(name), client.Cached())
	switch {
	case client.IgnoreNotFound(err) != nil:
		r.err = err
	case err != nil || !fleet.Live(lease) || agentapi.Stopped(lease):
		r.err = errors.New("the agent is offline")
	default:
		r.machine = fleet.MachineOf(lease)
		r.sizes, r.err = p.readSizes(ctx, user, name)
	}
	if r.err != nil && ctx.Err() != nil {
		r.err = errors.New("the agent has not responded in time")
	}
	return r
}

// readSizes sends a request that is routed like a request for a unit that is bound to the agent.
func (p *pool) readSizes(ctx context.Context, user authn.User, name string) (sizes map[string]agentapi.DataSize, _ error) {
	call := &kind.Call{Object: p.Kind.New(), User: authenticationv1.UserInfo{Username: user.Name, Groups: user.Groups}}
	call.Object.SetName(name)
	own := &unitKind{pool: p, Units: p.Kind, binding: func(kind.Instance) *string { return &name }}
	body, err := own.forward(ctx, http.MethodGet, agentapi.DataSizesPath, call)
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }()
	if err := json.NewDecoder(io.LimitReader(body, maxSizesBytes)).Decode(&sizes); err != nil {
		return nil, fmt.Errorf("read the agent's response: %w", err)
	}
	return sizes, nil
}

func (r sizeReport) describe(dir *lastingdata.Listed) adminapi.Directory {
	own := agentapi.DataDirectory{Owner: dir.Owner, Generation: dir.Generation}
	size := r.sizeOf(dir, own)
	size.Problem = fmt.Sprintf("%.200s", size.Problem)
	return adminapi.Directory{ID: own.Name(), Agent: dir.Agent, Owner: dir.Owner, State: dir.State, Size: size, HasUnit: dir.HasUnit}
}

func (r sizeReport) sizeOf(dir *lastingdata.Listed, own agentapi.DataDirectory) agentapi.DataSize {
	if r.err != nil {
		return agentapi.DataSize{Problem: r.err.Error()}
	}
	if !dir.On(dir.Agent, r.machine) {
		return agentapi.DataSize{Problem: "another machine has the agent's name now"}
	}
	for _, name := range append([]agentapi.DataDirectory{own}, dir.EarlierNames()...) {
		if size, ok := r.sizes[name.Name()]; ok {
			return size
		}
	}
	if dir.Missing {
		return agentapi.DataSize{Problem: "it has vanished"}
	}
	return agentapi.DataSize{Problem: "the agent has not measured it yet"}
}
