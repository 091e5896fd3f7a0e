package process

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// TestTail has a command exit with output in its pipe, which a daemon holds open and may write to.
func TestTail(t *testing.T) {
	for name, daemon := range map[string]int{"quiet": 0, "trickling": 1, "flooding": 64 << 10} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pipe, command := memnet.Pipe()
				_, _ = command.Write(make([]byte, maxPipeBytes))
				exited := make(chan struct{})
				close(exited)
				go func() {
					for {
						if _, err := command.Write(make([]byte, daemon)); err != nil {
							return
						}
						time.Sleep(drainTime / 2)
					}
				}()
				output, total := newTail(pipe, exited), int64(0)
				for err := error(nil); err == nil; {
					time.Sleep(2 * drainTime)
					var n int64
					n, err = io.CopyN(io.Discard, output, 32<<10)
					total += n
				}
				require.EqualValues(t, maxPipeBytes, total)
				require.NoError(t, pipe.Close())
				time.Sleep(drainTime)
			})
		})
	}
}
