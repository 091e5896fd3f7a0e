package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

func TestInvitationKeepsTokensOutOfTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, err := keelson.New(keelson.Config{Listener: memnet.Listen("a:6443")})
		require.NoError(t, err)
		stopped := make(chan error, 1)
		go func() { stopped <- cluster.Run(t.Context()) }()
		t.Cleanup(func() { require.NoError(t, <-stopped) })
		printed := func() string {
			file, err := os.Create(filepath.Join(t.TempDir(), "output"))
			require.NoError(t, err)
			defer file.Close()
			stdout := os.Stdout
			os.Stdout = file
			err = printInvitation(t.Context(), cluster, "", "sha256:00")
			os.Stdout = stdout
			require.NoError(t, err)
			text, err := os.ReadFile(file.Name())
			require.NoError(t, err)
			return string(text)
		}
		require.NotRegexp(t, `[a-z0-9]{6}\.[a-z0-9]{16}`, printed())
	})
}

func TestJoinFlagsAreRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		// run starts the cluster, writes the flags and returns their token, after calling before.
		run := func(before func(*keelson.Cluster)) string {
			cluster, err := keelson.New(keelson.Config{DataDir: dir, Listener: memnet.Listen("a:6443")})
			require.NoError(t, err)
			ctx, stop := context.WithCancel(t.Context())
			stopped := make(chan error, 1)
			go func() { stopped <- cluster.Run(ctx) }()
			defer func() {
				stop()
				require.NoError(t, <-stopped)
			}()
			before(cluster)
			require.NoError(t, writeJoinFlags(ctx, cluster, dir, "sha256:00"))
			flags, err := os.ReadFile(filepath.Join(dir, joinFlagsFile))
			require.NoError(t, err)
			token := strings.Fields(string(flags))[5]
			expires, err := cluster.MemberTokenExpiry(ctx, token)
			require.NoError(t, err)
			require.GreaterOrEqual(t, time.Until(expires), 12*time.Hour)
			return token
		}
		nothing := func(*keelson.Cluster) {}
		first := run(nothing)
		time.Sleep(11 * time.Hour)
		require.Equal(t, first, run(nothing), "a restart creates no token")
		time.Sleep(2 * time.Hour)
		second := run(nothing)
		require.NotEqual(t, first, second)
		require.NotEqual(t, second, run(func(c *keelson.Cluster) { require.NoError(t, c.RevokeMemberTokens(t.Context())) }))
	})
}
