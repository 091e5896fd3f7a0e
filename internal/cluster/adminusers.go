package cluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi/gatewayapi"
	"github.com/keelson-dev/keelson/internal/cluster/clusterpki"
	"github.com/keelson-dev/keelson/store"
)

// kubeconfigUsersPrefix is followed by the name of each user for whom an administrator has requested a kubeconfig. Certificates also come
// from the Go API and from signing requests, so these records can justify a warning, but no error.
const kubeconfigUsersPrefix = "/keelson/kubeconfig-users/"

// rememberUser does not fail, since an administrator also needs kubeconfigs without a quorum.
func (c *Core) rememberUser(ctx context.Context, user string) {
	if !c.Store.HasLeader() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	put := store.PutRequest{Key: []byte(kubeconfigUsersPrefix + user)}
	if _, err := c.Store.Txn(ctx, store.Txn{Then: []store.Op{{Put: &put}}}); err != nil {
		c.log.Warn("cannot record the user of a kubeconfig", zap.String("user", user), zap.Error(err))
	}
}

// suspectMisspelling returns why a user's name may be misspelled, or "".
func (c *Core) suspectMisspelling(ctx context.Context, user string) string {
	if user == clusterpki.AdminUser {
		return ""
	}
	if _, recorded, err := c.Store.Get(ctx, []byte(kubeconfigUsersPrefix+user)); recorded || err != nil {
		return ""
	}
	if name, joined := strings.CutPrefix(user, gatewayapi.UserPrefix); joined {
		if r, err := c.gatewayRecord(ctx, name); err == nil && r.State == "" {
			return fmt.Sprintf("no gateway is named %q, so check the spelling", name)
		}
		return ""
	}
	k, name := c.objectOf(user)
	if k == nil {
		return fmt.Sprintf("there is no record of a kubeconfig for %q, so check the spelling; "+
			"an agent's user is system:agent:RESOURCE:NAME, a gateway's is system:gateway:NAME, and a node's is system:node:NAME", user)
	}
	if _, err := client.For(c.As("apiserver"), kind.Untyped(k)).Get(ctx, "", name); apierrors.IsNotFound(err) {
		return fmt.Sprintf("no %s is named %q, so check the spelling", k.Name, name)
	}
	return ""
}
