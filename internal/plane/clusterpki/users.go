package clusterpki

import (
	"context"
	"time"
)

// usersPrefix is followed by the name of a user for whom a kubeconfig was created, and holds a holder with its expiry. The records of
// release 896201d6 are empty, and stay.
const usersPrefix = "/keelson/kubeconfig-users/"

// NoteUser records that a user has got a certificate. It needs quorum.
func (c *Credentials) NoteUser(ctx context.Context, user string, valid time.Duration) error {
	return c.saveHolder(ctx, usersPrefix+user, holder{CA: c.state.Load().ca.hash, Until: time.Now().Add(valid).Unix()})
}

// Knows reports whether there is a record of a user's certificates. There is none of most that come from signing requests, or that were
// signed elsewhere.
func (c *Credentials) Knows(ctx context.Context, user string) (bool, error) {
	if user == AdminUser || c.RevokedAt(user) != 0 {
		return true, nil
	}
	if err := c.saveHolders(ctx); err != nil {
		return false, err
	}
	for _, prefix := range []string{usersPrefix, holdersPrefix, gatewaysPrefix} {
		if _, found, err := c.cfg.Store.Get(ctx, []byte(prefix+user)); found || err != nil {
			return found, err
		}
	}
	return false, nil
}
