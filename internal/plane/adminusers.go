package plane

import (
	"context"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/clusterpki"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// rememberUser does not fail, since an administrator also needs kubeconfigs without a quorum.
func (c *Core) rememberUser(ctx context.Context, user string, valid time.Duration) {
	if !c.Store.HasLeader() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if err := c.Credentials.NoteUser(ctx, user, valid); err != nil {
		c.log.Warn("cannot record the user of a kubeconfig", zap.String("user", user), zap.Error(err), logctx.Field(ctx))
	}
}

// requireKnown fails for a user of whom the cluster has no record. Revoking a misspelled name would leave the intended user its access.
func (c *Core) requireKnown(ctx context.Context, user string) error {
	if known, err := c.Credentials.Knows(ctx, user); known || err != nil {
		return err
	}
	if name, joined := strings.CutPrefix(user, gatewayapi.UserPrefix); joined {
		if r, err := c.gatewayRecord(ctx, name); err != nil || r.State != "" {
			return err
		}
		return unknownUser(user, fmt.Sprintf("no gateway is named %q, so check the spelling", name))
	}
	if k, name := c.objectOf(user); k != nil {
		if err := c.findMachine(ctx, k, name); !apierrors.IsNotFound(err) {
			return err
		}
		return unknownUser(user, fmt.Sprintf("no %s is named %q, so check the spelling", k.Name, name))
	}

	for _, a := range c.cfg.Agents {
		if c.findMachine(ctx, a.Kind, user) == nil {
			meant := agentapi.ID{Resource: a.Kind.String(), Name: user}
			return unknownUser(user, fmt.Sprintf("the agent %s is the user %s", user, meant.User()))
		}
	}
	return unknownUser(user,
		"check the spelling; an agent is system:agent:RESOURCE:NAME, a gateway is system:gateway:NAME, and a node is system:node:NAME")
}

func (c *Core) findMachine(ctx context.Context, k *kind.Kind, name string) error {
	_, err := client.For(c.As("apiserver"), kind.Untyped(k)).Get(ctx, "", name)
	return err
}

func unknownUser(user, advice string) error {
	return fmt.Errorf("%w: the cluster has no record of a certificate of %q: %s; to revoke that name anyway, use --force or ForceRevoke",
		clusterpki.ErrInvalid, user, advice)
}
