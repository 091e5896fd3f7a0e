package wire

import (
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// stalled is a client that takes nothing until its deadline, once it stalls.
type stalled struct {
	http.ResponseWriter
	stalls bool
	over   chan struct{}
}

func (s *stalled) Write(p []byte) (int, error) {
	if s.stalls {
		<-s.over
		return 0, os.ErrDeadlineExceeded
	}
	return len(p), nil
}

func (s *stalled) Flush() {}

func (s *stalled) SetWriteDeadline(at time.Time) error {
	if !at.After(time.Now()) {
		close(s.over)
	}
	return nil
}

func TestOnlyStalledClientsAreGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := &stalled{over: make(chan struct{})}
		out := newOutlet(client)
		for range 3 {
			require.NoError(t, out.write([]byte("event")))
			require.NoError(t, out.flush())
			time.Sleep(10 * writeTimeout) // a quiet stream
		}
		select {
		case <-client.over:
			t.Fatal("a quiet stream was ended")
		default:
		}
		client.stalls = true
		begun := time.Now()
		require.ErrorIs(t, out.write([]byte("event")), os.ErrDeadlineExceeded)
		require.Equal(t, writeTimeout, time.Since(begun))
	})
}

// TestAnswersAreTakenInTime has clients take nothing of an answer, or a little of a list again and again: they hold seats.
func TestAnswersAreTakenInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		deliver(&stalled{ResponseWriter: httptest.NewRecorder(), stalls: true, over: make(chan struct{})}, http.StatusOK, make([]byte, 64<<10))
		require.Equal(t, writeTimeout, time.Since(begun))

		client := &stalled{over: make(chan struct{})}
		out := newOutlet(client)
		end := out.asWhole()
		for range 5 {
			require.NoError(t, out.write([]byte("an item")))
			time.Sleep(writeTimeout / 4)
		}
		<-client.over
		end()
	})
}
