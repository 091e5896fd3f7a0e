package forwarding_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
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
				out := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", iotest.ErrReader(http.ErrBodyReadAfterClose))
				forwarding.KeepEarlyResponse(out)
				result := make(chan error, 1)
				go func() {
					_, err := io.ReadAll(out.Body)
					result <- err
				}()
				synctest.Wait()
				require.Empty(t, result)

				if end == "close" {
					require.NoError(t, out.Body.Close())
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
		out := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", iotest.ErrReader(io.ErrUnexpectedEOF))
		forwarding.KeepEarlyResponse(out)
		_, err := io.ReadAll(out.Body)
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	})
}
