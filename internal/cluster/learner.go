package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelson-dev/keelson/internal/cluster/membership"
	"github.com/keelson-dev/keelson/store"
)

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

// impairments returns what is wrong with members that run.
func impairments(members []store.MemberStatus) (err error) {
	for _, m := range members {
		if problem := membership.Impairment(members, m); problem != "" {
			err = errors.Join(err, fmt.Errorf("store %s: %s", m.Name, problem))
		}
	}
	return err
}
