package cmdline

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
)

// slowContext never calls the functions that wait for it, like a context whose cancellation has not reached them yet.
type slowContext struct{ context.Context }

func (slowContext) Value(any) any                       { return nil } // hides the context inside from package context
func (slowContext) AfterFunc(func()) (stop func() bool) { return func() bool { return true } }

func TestSystemdHearsOfAStopBeforeTheCommandReturns(t *testing.T) {
	for name, c := range map[string]struct {
		slow, canceled bool
		want           []string
	}{
		"stopped":         {canceled: true, want: []string{"READY=1", "STOPPING=1"}},
		"stopped at once": {canceled: true, slow: true, want: []string{"READY=1", "STOPPING=1"}},
		"failed":          {want: []string{"READY=1"}},
	} {
		t.Run(name, func(t *testing.T) {
			dir, err := os.MkdirTemp("", "n") // the path of a socket must be short
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
			systemd, err := net.ListenPacket("unixgram", filepath.Join(dir, "s"))
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, systemd.Close()) })
			t.Setenv("NOTIFY_SOCKET", systemd.LocalAddr().String())

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if c.slow {
				ctx = slowContext{Context: ctx}
			}
			release := NotifyReady(ctx, zap.NewNop())
			if c.canceled {
				cancel()
			}
			release()
			notifySystemd("END", zap.NewNop())

			message := make([]byte, 64)
			for _, want := range append(c.want, "END") {
				n, _, err := systemd.ReadFrom(message)
				require.NoError(t, err)
				require.Equal(t, want, string(message[:n]))
			}
		})
	}
}
