package plane

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/store"
)

func (c *Core) Members(ctx context.Context) ([]membership.Member, error) {
	s, err := c.AwaitStore(ctx)
	if err != nil {
		return nil, err
	}
	found, err := membership.List(ctx, s)
	if err != nil {
		return nil, fmt.Errorf("keelson: Members: %w", err)
	}
	return found, nil
}

func (c *Core) CheckStop(ctx context.Context, name string) error {
	s, err := c.AwaitStore(ctx)
	if err != nil {
		return err
	}
	if err := membership.Check(ctx, s, name, false); err != nil {
		return fmt.Errorf("keelson: CheckStop: %w", err)
	}
	return nil
}

func (c *Core) RemoveMember(ctx context.Context, name string) error {
	if _, err := c.AwaitStore(ctx); err != nil {
		return err
	}
	if err := c.removeMember(ctx, name); err != nil {
		return fmt.Errorf("keelson: RemoveMember: %w", err)
	}
	return nil
}

func (c *Core) removeMember(ctx context.Context, name string) error {
	return c.changeMembers(ctx, func() error { return membership.Remove(ctx, c.Store, name) })
}

// changeMembers runs one change at a time, so that each is checked against the result of the last.
func (c *Core) changeMembers(ctx context.Context, change func() error) error {
	select {
	case c.changing <- struct{}{}:
		defer func() { <-c.changing }()
		return change()
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *Core) MemberToken(ctx context.Context, valid time.Duration) (string, error) {
	if valid < time.Second {
		return "", fmt.Errorf("keelson: MemberToken: a token for %s: want how long control planes may join with it, such as time.Hour", valid)
	}
	if err := c.checkGrowth(); err != nil {
		return "", fmt.Errorf("keelson: MemberToken: %w", err)
	}
	if err := c.Ready(ctx); err != nil {
		return "", err
	}
	token, err := membership.NewToken(ctx, c.Store, valid)
	if err != nil {
		return "", fmt.Errorf("keelson: MemberToken: %w", err)
	}
	return token.Secret, nil
}

func (c *Core) MemberTokenExpiry(ctx context.Context, token string) (time.Time, error) {
	if err := c.Ready(ctx); err != nil {
		return time.Time{}, err
	}
	expires, err := membership.TokenExpiry(ctx, c.Store, token)
	if err != nil {
		return time.Time{}, fmt.Errorf("keelson: MemberTokenExpiry: %w", err)
	}
	return expires, nil
}

func (c *Core) RevokeMemberTokens(ctx context.Context) error {
	if err := c.Ready(ctx); err != nil {
		return err
	}
	if _, err := c.Store.Delete(ctx, membership.AllTokens()); err != nil {
		return fmt.Errorf("keelson: RevokeMemberTokens: %w", err)
	}
	return nil
}

// handler serves the API, and the requests of control planes that join.
func (c *Core) handler() http.Handler {
	return &membership.Handler{
		Next: c.Server, Store: c.Store, Admit: c.admit, Logger: c.log.Named("members"),
		CA: c.Credentials.Anchors,
	}
}

// admit adds a control plane that has a token, with which an operator also lets a removed member back.
func (c *Core) admit(ctx context.Context, req membership.Request) (membership.Response, error) {
	return c.addMember(ctx, req, func() error { return membership.Readmit(ctx, c.Store, req.Address) })
}

// addMember adds a learner, after prepare has succeeded.
func (c *Core) addMember(ctx context.Context, req membership.Request, prepare func() error) (resp membership.Response, err error) {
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
		if err := prepare(); err != nil {
			return err
		}
		resp, err = membership.Add(ctx, c.Store, req)
		return err
	})
	return resp, err
}

// found turns a single control plane into the first member, before the member at the given address is added. Each step can be repeated.
func (c *Core) found(ctx context.Context, joiner string) (err error) {
	if c.member == nil {
		state := &membership.State{Name: store.FirstMember}
		c.locate(ctx, state, []string{"https://" + joiner})
		if err := c.Credentials.Persist(ctx); err != nil {
			return err
		}
		if state.CA, err = membership.NewCA(); err != nil {
			return err
		}
		if err := state.Save(c.Dir); err != nil {
			return err
		}
		c.member = state
	}
	if err := c.member.StoreCA(ctx, c.Store); err != nil {
		return err
	}
	if !rungroup.IsClosed(c.replicated) {
		var cfg store.Config
		if err := c.configureMember(&cfg); err != nil {
			return err
		}
		if err := c.Store.Found(ctx, c.member.Address, cfg.Listener, cfg.Dial, cfg.TLS); err != nil {
			return err
		}
		c.Credentials.SaveTrust()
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
func (c *Core) serveMembers() error {
	d, err := membership.Delegate(c.Store, c.removeMember)
	if err != nil {
		return err
	}
	d.AlwaysReadable = true
	c.addDelegate(d)
	close(c.replicated)
	return nil
}
