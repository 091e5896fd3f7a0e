package liveness

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/store"
)

func TestSurge(t *testing.T) {
	const timeout = 40 * time.Second
	s, now := newSurge(timeout), time.Now()
	detects := func(returns, agents int, within time.Duration) bool {
		for i := range returns {
			now = now.Add(within / time.Duration(returns))
			s.noteLate(strconv.Itoa(i%agents), now)
		}
		select {
		case <-s.detected:
			return true
		default:
			return false
		}
	}
	require.False(t, detects(1000, surgeAgents-1, time.Second), "few agents, however often they return")
	now = now.Add(timeout)
	require.False(t, detects(1000, 1000, 10*timeout), "many agents, one by one")
	require.True(t, detects(1000, 1000, timeout))
}

func TestAnEndlessSurgeDoesNotHideLosses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 40 * time.Second
		ctx := t.Context()
		s, err := store.Open(ctx, store.Config{})
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close()) }()
		member := func() *Sessions { return NewSessions(&fleet.Pool{Timeout: timeout, Member: &fleet.Member{Store: s}}) }
		controllers := &Monitor{Sessions: member(), heartbeats: heartbeats{timeout: timeout}}
		var extensions int
		var revision int64
		for i := range 1000 {
			if member().recordSurge(ctx) {
				require.Equal(t, 10*extensions, i)
				extensions++
			}
			controllers.heartbeats.hear(time.Now())
			revision = controllers.noticeSurge(ctx, revision)
			require.Equal(t, i < 10*(maxExtensions-1)+40, controllers.heartbeats.untilTrusted(time.Now()) > 0, i)
			<-time.After(time.Second)
		}
		require.Equal(t, maxExtensions, extensions)
		<-time.After(2 * timeout)
		require.True(t, member().recordSurge(ctx), "a later surge counts by itself")
	})
}
