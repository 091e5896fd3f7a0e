package plane

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/store"
)

// joinPatience is how long a learner waits for the cluster before Health reports it.
const joinPatience = 15 * time.Second

// catchUp waits until a joining member has the cluster's data.
func (c *Core) catchUp(ctx context.Context) error {
	if c.member == nil || !c.member.Joining {
		return nil
	}
	advice := fmt.Sprintf("the cluster removes a learner that has not responded for %s; to resume, start this control plane again "+
		"with the same DataDir, and with Servers, CAHash and a valid Token in Join, or Servers and Secret", membership.LearnerExpiry)
	for {
		waiting, cancel := context.WithTimeout(ctx, joinPatience)
		_, err := c.Store.Revision(waiting)
		cancel()
		if errors.Is(err, store.ErrNotMember) {
			return fmt.Errorf("Join: %w: %s", store.ErrNotMember, advice)
		}
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			c.Failures.Report(joinComponent, nil)
			return err
		}
		problem := fmt.Errorf("not caught up yet: check that the other members can connect to %s (Join.Address), and this one to %v",
			c.member.Address, c.member.Peers)
		if !c.Store.HasLeader() {
			if err := c.renewJoin(ctx); err != nil {
				problem = fmt.Errorf("%w; %s (%w)", problem, advice, err)
			}
		}
		c.Failures.Report(joinComponent, problem)
	}
}

// renewJoin repeats this learner's join request, in case its membership expired while the leader could not reach it.
func (c *Core) renewJoin(ctx context.Context) error {
	j := &c.cfg.Join
	if !j.canAsk() {
		return errors.New("one of them is missing now")
	}
	ctx, cancel := context.WithTimeout(ctx, joinPatience)
	defer cancel()
	_, err := c.joinAt(ctx, j.addresses(), membership.Request{Name: c.member.Name, Address: c.member.Address})
	return err
}

// expireLearners removes the learners of abandoned joins. With Config.Member the application adds members, and may start them at any time.
func (c *Core) expireLearners(ctx context.Context) error {
	select {
	case <-c.replicated:
		if c.cfg.Member == nil {
			membership.ExpireLearners(ctx, c.Store, c.log.Named("members"))
		}
	case <-ctx.Done():
	}
	<-ctx.Done() // a component that returns earlier stops the control plane
	return nil
}

// impairments returns the problems of running members.
func impairments(members []store.MemberStatus) (err error) {
	for _, m := range members {
		if problem := membership.Impairment(members, m); problem != "" {
			err = errors.Join(err, fmt.Errorf("store %s: %s", m.Name, problem))
		}
	}
	return err
}
