package cli_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

func TestAnOperatorManagesAGateway(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	s.run("token create gateway --uses 1").fails(t, 2, "only to a token for agents")
	var token adminapi.Token
	s.decode("token create gateway", &token)
	require.Regexp(t, token.ID+` +gateway `, s.do("token list"))

	cfg := gateway.JoinConfig{Name: "edge", DataDir: t.TempDir(), Servers: token.Servers, CAHash: token.CAHash, Token: token.Token}
	id, err := gateway.Join(t.Context(), cfg)
	require.NoError(t, err)
	defer id.Close()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	result := make(chan error, 1)
	go func() { result <- id.Run(ctx) }()
	s.until("status", "1 running: edge")
	stop()
	require.NoError(t, <-result)
	s.until("status", "1 stopped: edge")

	s.do("certificate revoke system:gateway:edge")
	misspelled := s.run("certificate revoke system:gateway:egde").wait()
	require.NotZero(t, misspelled.code)
	require.Contains(t, misspelled.stderr.String(), "no gateway is named")
	s.do("certificate revoke system:gateway:egde --force")
	s.do("delete leases -n kube-system -l gateway.keelson.dev/state=Stopped")
	require.EventuallyWithT(t, func(c *assert.CollectT) { // status reads a cache
		p := s.run("status").wait()
		require.Zero(c, p.code)
		require.NotContains(c, p.stdout.String(), "edge")
	}, patience, 50*time.Millisecond)
}

func TestLongRunningClientsFollowTheirKubeconfig(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	path := filepath.Join(t.TempDir(), "kubeconfig")
	create := func() { s.do("kubeconfig create front --group system:masters --file %s", path) }
	create()
	direct, err := https.FromKubeconfig(path)
	require.NoError(t, err)
	defer direct.Close()
	lent := make(chan client.Client)
	lend := func(ctx context.Context, c client.Client, _ string, _ []string) error {
		lent <- c
		<-ctx.Done()
		return nil
	}
	commands := cli.New(farm())
	commands.Root.AddCommand(commands.WithClient(&cobra.Command{Use: "lend"}, lend))
	startTree(t, commands.Root, "", "lend", "--kubeconfig", path)
	clients := []client.Client{direct, <-lent}
	list := func(c client.Client) error {
		_, err := client.For(c, kind.Namespace).List(t.Context())
		return err
	}

	s.do("certificate revoke front")
	for _, c := range clients {
		require.True(t, apierrors.IsUnauthorized(list(c)))
	}
	create()
	for _, c := range clients {
		require.Eventually(t, func() bool { return list(c) == nil }, 2*time.Minute, 100*time.Millisecond)
	}
}
