package releases_test

import (
	"context"
	"encoding/json"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

func gatewaysJoin(c *mixedCluster) {
	t, current := c.t, c.member(newBuild)
	id, err := gateway.Join(t.Context(), c.gatewayConfig())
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

func (c *mixedCluster) gatewayConfig() gateway.JoinConfig {
	var token adminapi.Token
	out := c.run(newBuild, c.member(newBuild), "token", "create", "gateway", "--output", "json")
	require.NoError(c.t, json.Unmarshal([]byte(out), &token))
	return gateway.JoinConfig{Name: c.namespace, DataDir: c.t.TempDir(), Servers: token.Servers, CAHash: token.CAHash, Token: token.Token}
}
