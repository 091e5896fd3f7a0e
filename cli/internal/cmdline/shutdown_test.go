package cmdline

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func TestSignalsToAnAgent(t *testing.T) {
	// Each letter is a signal, and a space is a pause.
	for _, c := range []struct {
		signals, want string
		runners       int
	}{
		{"TT", "", 1},
		{"II II", "stop", 1},
		{"T T T", "stop kill 143", 1},
		{"II II I", "stop kill 130", 1},
		{"H H", "stop cancel stop cancel", 1},
		{"T H", "stop cancel", 1},
		{"T T", "kill 143", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var did []string
			note := func(what string) func() { return func() { did = append(did, what) } }
			var out strings.Builder
			s := &shutdown{cfg: &agent.Config{Runners: make([]agent.AnyRunner, c.runners)}, out: &out, cancel: note("cancel")}
			s.inTerminal = true
			s.exit = func(code int) { did = append(did, fmt.Sprint(code)) }
			s.controls.Store(&agentapi.Controls{Stop: note("stop"), Kill: note("kill"), Units: func() (_, _ []string, _ time.Duration) {
				return strings.Fields("a b c d"), strings.Fields("e f g"), time.Minute
			}})
			first, signals, done := make(chan struct{}), make(chan os.Signal), make(chan struct{})
			defer close(done)
			go s.handle(first, signals, done)
			for i, letter := range c.signals {
				if letter == ' ' {
					time.Sleep(repeatWindow)
					continue
				}
				signals <- map[rune]os.Signal{'T': syscall.SIGTERM, 'I': os.Interrupt, 'H': syscall.SIGHUP}[letter]
				if i == 0 && letter != 'H' {
					close(first)
				}
				synctest.Wait()
			}
			require.Equal(t, c.want, strings.Join(did, " "), c.signals)
			if c.want == "stop" {
				const want = "stopping: waiting up to 1m0s for a, b, c, d, e and 2 more to stop; signal again to kill all work and exit\n"
				require.Equal(t, want, out.String())
			}
		})
	}
}
