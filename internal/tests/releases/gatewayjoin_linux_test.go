package releases_test

import (
	"context"
	"encoding/json"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/adminapi"
	"github.com/keelson-dev/keelson/internal/agentapi/gatewayapi"
)

// gatewaysJoinOnlyNewMembers checks that each step names the upgrade that it needs, and that a gateway joins after that.
func gatewaysJoinOnlyNewMembers(c *mixedCluster) {
	t, current := c.t, c.member(newBuild)
	if c.memberLacksFeature() {
		old := c.member(oldBuild)
		for through, message := range map[*member]string{old: "only members of this release", current: "upgrade all members"} {
			eventually(t, func(t *assert.CollectT) {
				_, err := c.try(newBuild, through, "", "token", "create", "gateway")
				require.ErrorContains(t, err, message)
			})
		}
		cfg := c.gatewayConfig("agent")
		cfg.Servers = []string{old.client.Server()}
		eventually(t, func(collect *assert.CollectT) {
			_, err := gateway.Join(t.Context(), cfg)
			require.ErrorContains(collect, err, "upgrade all members, or give the gateway a kubeconfig")
			require.True(collect, apierrors.IsNotFound(gatewayapi.Send(t.Context(), old.client, &gatewayapi.Report{})))
		})
		return
	}
	id, err := gateway.Join(t.Context(), c.gatewayConfig("gateway"))
	require.NoError(t, err)
	defer id.Close()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	result := make(chan error, 1)
	go func() { result <- id.Run(ctx) }()
	eventually(t, func(t *assert.CollectT) {
		out, err := c.try(newBuild, current, "", "get", "leases", "-n", "kube-system", "--selector", gatewayapi.StateLabel+"=Running")
		require.NoError(t, err)
		require.Contains(t, out, "gateway."+c.namespace)
	})
	stop()
	require.NoError(t, <-result)
	c.run(newBuild, current, "delete", "lease", "gateway."+c.namespace, "--namespace", "kube-system")
}

// gatewayConfig has a token for a joiner, such as gateway.
func (c *mixedCluster) gatewayConfig(joiner string) gateway.JoinConfig {
	var token adminapi.Token
	require.NoError(c.t, json.Unmarshal([]byte(c.run(newBuild, c.member(newBuild), "token", "create", joiner, "--output", "json")), &token))
	return gateway.JoinConfig{Name: c.namespace, DataDir: c.t.TempDir(), Servers: token.Servers, CAHash: token.CAHash, Token: token.Token}
}
