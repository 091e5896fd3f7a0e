package streaming

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// TestInputWaitsForASlowCommand has a command start reading only after its client has sent more than fits in the buffer.
func TestInputWaitsForASlowCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunks, size = 5, maxBacklog / 2
		b, sent := newBacklog(), 0
		go func() {
			for range chunks {
				b.add(make([]byte, size))
				sent++
			}
			b.end()
		}()
		synctest.Wait()
		require.Equal(t, 2, sent)
		n, err := io.Copy(io.Discard, b)
		require.NoError(t, err)
		require.EqualValues(t, chunks*size, n)
	})
}
