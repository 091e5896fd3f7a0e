package cmdline

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/collection/shortlist"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	// repeatWindow is how long a signal counts as a copy of the previous one. Wrappers such as timeout(1) send each twice.
	repeatWindow = time.Second

	// reportTime is the time that an agent may need after the last grace period, to give up on processes and to report its units.
	reportTime = 30 * time.Second
)

// shutdown takes an agent through the stages of its stop: drain, stop the units, exit.
type shutdown struct {
	cfg      *agent.Config
	out      io.Writer
	controls atomic.Pointer[agentapi.Controls] // nil unless Agent.Run runs
	cancel   func()
	exit     func(code int)
	hurried  atomic.Bool // the drain is skipped

	inTerminal bool // the process had a controlling terminal at its start
}

// withShutdown returns the context for an agent's Run. Signals stop the agent only if WithSignals handles them for ctx.
func withShutdown(ctx context.Context, cfg *agent.Config, out io.Writer) (_ context.Context, stop func()) {
	s := &shutdown{cfg: cfg, out: out, exit: os.Exit, inTerminal: hasTerminal()}
	ctx, s.cancel = context.WithCancel(agentapi.WithControls(ctx, &s.controls))
	done := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		select {
		case <-done:
		case <-ctx.Done():
			s.announce()
		}
	})
	signals, dropped := make(chan os.Signal, 4), make(chan os.Signal, 1)
	first, ownsSignals := ctx.Value(firstSignalKey{}).(<-chan struct{})
	if ownsSignals {
		signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	}
	if signal.Ignored(syscall.SIGHUP) { // by nohup; commands would inherit that, and a shell cannot undo it
		signal.Notify(dropped, syscall.SIGHUP)
	} else if ownsSignals || !s.inTerminal {
		signal.Notify(signals, syscall.SIGHUP)
	}
	running.Go(func() { s.handle(first, signals, done) })
	return ctx, func() {
		close(done)
		running.Wait()
		signal.Stop(signals)
		signal.Stop(dropped)
		s.cancel()
	}
}

func hasTerminal() bool {
	terminal, err := os.Open("/dev/tty")
	if err == nil {
		_ = terminal.Close()
	}
	return err == nil
}

// handle acts on signals until done is closed. first is closed by the first SIGINT or SIGTERM, which may be in signals too.
func (s *shutdown) handle(first <-chan struct{}, signals <-chan os.Signal, done <-chan struct{}) {
	var last time.Time
	for {
		select {
		case <-done:
			return
		case <-first:
			first, last = nil, time.Now()
		case sig := <-signals:
			switch {
			case sig == syscall.SIGHUP && !s.inTerminal: // the application may use it to reload its configuration
				go fmt.Fprintln(s.out, "SIGHUP: the agent has no terminal, so it keeps running; SIGTERM stops it")
			case sig == syscall.SIGHUP: // the terminal has gone, and with it the user who could cut a drain short
				s.hurry()
				s.cancel()
			case first != nil || time.Since(last) < repeatWindow:
			case s.hurried.Load() || s.controls.Load() == nil || len(s.cfg.Runners) == 0:
				s.kill()
				s.exit(128 + int(sig.(syscall.Signal)))
			default:
				last = time.Now()
				s.hurry()
				go s.announce() // a terminal can block this
			}
		}
	}
}

func (s *shutdown) hurry() {
	s.hurried.Store(true)
	if c := s.controls.Load(); c != nil {
		c.Stop()
	}
}

// kill gives up on an agent that is stuck. Its next start stops what is left.
func (s *shutdown) kill() {
	c := s.controls.Load()
	if c == nil {
		return
	}
	killed := make(chan struct{})
	go func() {
		defer close(killed)
		c.Kill()
	}()
	select {
	case <-killed:
	case <-time.After(5 * time.Second):
	}
}

// announce tells the user and systemd what the agent waits for.
func (s *shutdown) announce() {
	c := s.controls.Load()
	if c == nil {
		return
	}
	awaited, others, grace := c.Units()
	switch limit := s.cfg.DrainTimeout; {
	case len(awaited)+len(others) == 0:
		fmt.Fprintln(s.out, "stopping: nothing is running")
	case len(awaited) > 0 && limit > 0 && !s.hurried.Load():
		s.extendTimeout(limit + grace)
		fmt.Fprintf(s.out, "stopping: waiting up to %s for %s to finish; signal again to stop all work\n", limit, abbreviate(awaited))
	default:
		s.extendTimeout(grace)
		advice := ""
		if s.hurried.Load() {
			advice = "; signal again to kill all work and exit"
		}
		fmt.Fprintf(s.out, "stopping: waiting up to %s for %s to stop%s\n", grace, abbreviate(append(awaited, others...)), advice)
	}
}

// extendTimeout keeps systemd from killing the service after TimeoutStopSec.
func (s *shutdown) extendTimeout(d time.Duration) {
	notifySystemd(fmt.Sprintf("STOPPING=1\nEXTEND_TIMEOUT_USEC=%d", d.Microseconds()+reportTime.Microseconds()), s.cfg.Logger)
}

func abbreviate(names []string) string { return shortlist.Join(names, 5) }
