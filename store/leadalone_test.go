package store

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A member can fail while it opens, as when its peers report a second cluster.
func TestLeadAloneReturnsAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := Open(t.Context(), Config{Dir: t.TempDir()})
		require.NoError(t, err)
		defer func() { _ = s.Close() }()
		m, failure := s.engine.(*member), errors.New("a second cluster")
		m.fail(failure)
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.ErrorIs(t, m.leadAlone(ctx), failure)
		require.NoError(t, ctx.Err())
	})
}
