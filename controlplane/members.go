package controlplane

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/keelson-dev/keelson/internal/cluster/membership"
	"github.com/keelson-dev/keelson/store"
)

// Member is the state of one control plane of a cluster. kubectl shows the same as members.keelson.dev.
type Member struct {
	Name    string // a single control plane is named store.FirstMember
	Address string // where the other members reach it; empty for a single control plane
	Release string // Keelson's tag or commit; empty if the member does not respond, or its release does not report one

	Voter  bool // it counts for quorum, which a learner does not yet
	Leader bool // of the store; the holder of the Lease kube-system/keelson runs the controllers

	Healthy bool   // it responds and has every acknowledged write
	Problem string // why it is not healthy
	Lag     int64  // how many store commands it is behind; at least 1 if it has stopped

	SafeToStop bool // see ControlPlane.CheckStop
}

// Members asks all control planes for their state, and returns them sorted by name. It also works without quorum, and takes up to two
// seconds if a member does not respond.
func (c *ControlPlane) Members(ctx context.Context) ([]Member, error) {
	s, err := c.Store(ctx)
	if err != nil {
		return nil, err
	}
	found, err := membership.List(ctx, s)
	if err != nil {
		return nil, fmt.Errorf("keelson: Members: %w", err)
	}
	all := make([]Member, len(found))
	for i, m := range found {
		all[i] = Member(m)
	}
	return all, nil
}

// CheckStop returns nil if the cluster keeps its quorum when a member stops: a majority of the voters, not counting that one, respond now
// and have every acknowledged write. Otherwise the error says which do not.
func (c *ControlPlane) CheckStop(ctx context.Context, name string) error {
	s, err := c.Store(ctx)
	if err != nil {
		return err
	}
	if err := membership.Check(ctx, s, name, false); err != nil {
		return fmt.Errorf("keelson: CheckStop: %w", err)
	}
	return nil
}

// RemoveMember permanently removes a control plane from the cluster, whether it runs or not. Its Run returns store.ErrNotMember; delete its
// DataDir then. RemoveMember refuses, with the reason, if the remaining voters would have no quorum. Remove one member at a time.
func (c *ControlPlane) RemoveMember(ctx context.Context, name string) error {
	if _, err := c.Store(ctx); err != nil {
		return err
	}
	if err := c.removeMember(ctx, name); err != nil {
		return fmt.Errorf("keelson: RemoveMember: %w", err)
	}
	return nil
}

func (c *ControlPlane) removeMember(ctx context.Context, name string) error {
	return c.changeMembers(ctx, func() error { return membership.Remove(ctx, c.plane.Store, name) })
}

// changeMembers runs one change at a time, so that each is checked against the result of the last.
func (c *ControlPlane) changeMembers(ctx context.Context, change func() error) error {
	select {
	case c.changing <- struct{}{}:
		defer func() { <-c.changing }()
		return change()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// MemberToken creates a token with which any number of control planes can join for the given time; see JoinConfig. Its holder gets all
// of the cluster's data and keys, so keep its lifetime short. It is no Secret in the API, and is good for nothing else.
//
// A single control plane becomes the first member when another one joins. It keeps serving, and restarts its controllers, so the
// functions in Config.Controllers are called again. MemberToken waits until the control plane is ready.
func (c *ControlPlane) MemberToken(ctx context.Context, valid time.Duration) (string, error) {
	if valid < time.Second {
		return "", fmt.Errorf("keelson: MemberToken: a token for %s: want how long control planes may join with it, such as time.Hour", valid)
	}
	if err := c.checkGrowth(); err != nil {
		return "", fmt.Errorf("keelson: MemberToken: %w", err)
	}
	if err := c.Ready(ctx); err != nil {
		return "", err
	}
	token, err := membership.NewToken(ctx, c.plane.Store, valid)
	if err != nil {
		return "", fmt.Errorf("keelson: MemberToken: %w", err)
	}
	return token, nil
}

// RevokeMemberTokens invalidates all tokens that MemberToken has returned. Members that have joined are not affected.
func (c *ControlPlane) RevokeMemberTokens(ctx context.Context) error {
	if err := c.Ready(ctx); err != nil {
		return err
	}
	if err := membership.RevokeTokens(ctx, c.plane.Store); err != nil {
		return fmt.Errorf("keelson: RevokeMemberTokens: %w", err)
	}
	return nil
}

// handler serves the API, and the requests of control planes that join.
func (c *ControlPlane) handler() http.Handler {
	return &membership.Handler{
		Next: c.plane.Server, Store: c.plane.Store, Admit: c.admit, Logger: c.log.Named("members"),
		CA: c.plane.Credentials.Anchors,
	}
}

func (c *ControlPlane) admit(ctx context.Context, req membership.Request) (resp membership.Response, err error) {
	if err := c.checkGrowth(); err != nil {
		return resp, membership.Refusal(err.Error())
	}
	if err := c.Ready(ctx); err != nil {
		return resp, err
	}
	err = c.changeMembers(ctx, func() error {
		if err := c.found(ctx, req.Address); err != nil {
			return err
		}
		resp, err = membership.Add(ctx, c.plane.Store, req)
		return err
	})
	return resp, err
}

// found turns a single control plane into the first member, before the one at an address is added. Each step can be repeated.
func (c *ControlPlane) found(ctx context.Context, joiner string) (err error) {
	if c.member == nil {
		state := &membership.State{Name: store.FirstMember}
		c.locate(ctx, state, []string{"https://" + joiner})
		if err := c.plane.Credentials.Persist(ctx); err != nil {
			return err
		}
		if state.CA, err = membership.NewCA(ctx, c.plane.Store); err != nil {
			return err
		}
		if err := state.Save(c.plane.Dir); err != nil {
			return err
		}
		c.member = state
	}
	select {
	case <-c.replicated:
	default:
		var cfg store.Config
		if err := c.configureMember(&cfg); err != nil {
			return err
		}
		if err := c.plane.Store.Found(ctx, c.member.Address, cfg.Listener, cfg.Dial, cfg.TLS); err != nil {
			return err
		}
		if err := c.serveMembers(); err != nil {
			return err
		}
	}
	select {
	case <-c.electing: // no controller runs without the Lease any more
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// serveMembers adds members.keelson.dev to the API, and closes c.replicated. It is called once the store has a name.
func (c *ControlPlane) serveMembers() error {
	d, err := membership.Delegate(c.plane.Store, c.removeMember)
	if err != nil {
		return err
	}
	c.plane.AddDelegate(d)
	close(c.replicated)
	return nil
}
