package forwarding_test

import (
	"context"
	"io"
	"net/http"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/forwarding"
)

func TestAReadOfAnUnsentBodyWaits(t *testing.T) {
	for _, end := range []string{"close", "cancel"} {
		t.Run(end, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				body := forwarding.KeepEarlyResponse(ctx, io.NopCloser(iotest.ErrReader(http.ErrBodyReadAfterClose)))
				result := make(chan error, 1)
				go func() {
					_, err := io.ReadAll(body)
					result <- err
				}()
				synctest.Wait()
				require.Empty(t, result)

				if end == "close" {
					require.NoError(t, body.Close())
				} else {
					cancel()
				}
				require.ErrorIs(t, <-result, http.ErrBodyReadAfterClose)
			})
		})
	}
}

func TestABrokenBodyFailsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		body := forwarding.KeepEarlyResponse(t.Context(), io.NopCloser(iotest.ErrReader(io.ErrUnexpectedEOF)))
		_, err := io.ReadAll(body)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	})
}
