package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
	kcontainer "github.com/keelson-dev/keelson/container"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// program makes a unit an HTTP server with the features of an app.
type program struct {
	App string `json:"app"`

	Flaw    flaw          `json:"flaw,omitempty"`
	Delay   time.Duration `json:"delay,omitempty"`   // from each start until the flaw shows
	Lag     time.Duration `json:"lag,omitempty"`     // for isSlow and breaksStreams
	Percent int           `json:"percent,omitempty"` // for failsSome
	Aborts  bool          `json:"aborts,omitempty"`  // a request that fails gets no response
	MaxLoad int32         `json:"maxLoad,omitempty"` // for crashesUnderLoad

	WarmUp time.Duration `json:"warmUp,omitempty"` // for which each start fails its requests, which is no flaw
}

const (
	flawDelay = 3 * time.Second        // until a unit of an array fails
	hookTime  = 700 * time.Millisecond // for Prepare, for BeforeStop, and until a probe succeeds
	indexTime = 4 * time.Second        // for which a unit of an array runs
)

var errCrash = errors.New("the program has crashed")

type task = agent.Task[*unit]

// configureAgent gives an agent devices, and a runner with the hooks that the apps use.
func (s *service) configureAgent(p *agentProcess, cfg *agent.Config) {
	cfg.Ephemeral, cfg.DrainTimeout = false, 0
	cfg.PortRange = "20000-20031" // so that units get the numbers of earlier ones
	cfg.Object.(*worker).Status.Devices = map[string][]string{"gpu": strings.Fields("0 1 2 3 4 5 6 7 8 9")}
	r := agent.Runner[*unit]{Kind: daemons, Run: func(ctx context.Context, t *task) error { return s.runUnit(ctx, p, t) }}
	if s.uses("container") {
		r = inContainer(r.Run)
	}
	r.Restarts = func(started, changed *unit) bool { return started.Spec.Version != changed.Spec.Version }
	r.Probes = func(t *task) agent.Probes { return s.probes(p, t.Unit) }
	if pull := r.Prepare; s.uses("prepare") {
		r.Prepare = func(ctx context.Context, t *task) error {
			if s.appOf(t.Unit).has("prepare") {
				sleep(ctx, hookTime)
				s.record.prepare(t.Unit)
			}
			if pull != nil {
				return pull(ctx, t)
			}
			return ctx.Err()
		}
	}
	if s.uses("before-stop") {
		r.BeforeStop = func(ctx context.Context, t *task) error {
			if in := s.record.instanceOf(p, t.Unit); in != nil && in.app.has("before-stop") {
				in.warned.Store(true)
				sleep(ctx, hookTime)
			}
			return nil
		}
	}
	cfg.Runners[slices.IndexFunc(cfg.Runners, runsDaemons)] = r
}

func runsDaemons(r agent.AnyRunner) bool {
	return r.(agent.Runner[*unit]).Kind.Kind().Is(daemons.Kind())
}

// inContainer returns a runner of containers on the fake runtime. These containers cannot listen, so run simulates their process.
func inContainer(run func(context.Context, *task) error) agent.Runner[*unit] {
	host := &kcontainer.Host{Open: func(context.Context, string) (kruntime.Runtime, error) {
		return runtimetest.New(runtimetest.Config{PullTime: hookTime}), nil
	}}
	r := kcontainer.Runner(host, daemons, func(u *unit) kcontainer.Spec {
		spec := kcontainer.Spec{Image: fmt.Sprint("app:v", u.Spec.Version), Network: kcontainer.HostNetwork}
		if u.Spec.Needs.Data.Keep {
			spec.Mounts = []kcontainer.Mount{{Path: dataPath, Data: true}}
		}
		return spec
	})
	runContainer := r.Run
	r.Run = func(ctx context.Context, t *task) error {
		ctx, exit := context.WithCancelCause(ctx)
		result := make(chan error)
		go func() {
			err := run(ctx, t)
			exit(err)
			result <- err
		}()
		exit(runContainer(ctx, t))
		return <-result
	}
	return r
}

func (s *service) probes(p *agentProcess, u *unit) agent.Probes {
	if !s.appOf(u).has("probes") {
		return agent.Probes{}
	}
	ready := func(context.Context) error {
		in := s.record.instanceOf(p, u)
		if in == nil || time.Now().Before(in.readyAt) || s.outage.Load() {
			return errors.New("not ready")
		}
		if in.flaw() == neverReady || in.symptoms().Flaw == turnsUnready {
			return errors.New("broken")
		}
		return nil
	}
	return agent.Probes{
		Readiness: agent.Probe{Check: ready, Period: time.Second},
		Liveness:  agent.Probe{Check: func(context.Context) error { return nil }},
	}
}

// runProgram serves until the unit is stopped, or fails.
func (s *service) runProgram(r *unitRun, t *task) (err error) {
	in := &instance{unitRun: r, app: s.appOf(r.unit), dataDir: t.DataDir, readyAt: r.began, crash: make(chan struct{})}
	if in.app.has("probes") {
		in.readyAt = r.began.Add(hookTime)
	}
	s.record.begin(in)
	defer in.exited.Store(true)
	var servers []*http.Server
	defer func() {
		s.record.stop(in, err)
		ctx, cancel := context.WithTimeout(context.Background(), appGrace/2)
		defer cancel()
		for _, server := range servers {
			if in.app.has("graceful") && r.ctx.Err() != nil {
				_ = server.Shutdown(ctx) // streams outlast it
			}
			_ = server.Close()
		}
	}()
	if r.process.machine.result.Load() != nil {
		return errCrash
	}
	if in.flaw() != "" && r.unit.Spec.Program.Delay == 0 {
		if err := s.showFlaw(in); err != nil {
			return err
		}
	}
	for _, port := range r.unit.Spec.Needs.Ports {
		l, err := t.Listen(port.Name)
		if err != nil {
			return err
		}
		server := &http.Server{Handler: s.handler(in, port.Name), Protocols: &http.Protocols{}}
		server.Protocols.SetHTTP1(true)
		server.Protocols.SetUnencryptedHTTP2(true)
		servers = append(servers, server)
		go func() { _ = server.Serve(l) }()
	}
	return s.live(in)
}

// live returns when the program is told to stop, or exits.
func (s *service) live(in *instance) error {
	var fails, shows, succeeds <-chan time.Time
	extended := in.unit.Status.Keelson
	switch willRetry := in.app.has("retries") && agent.Index(in.unit) == 1 && (extended == nil || extended.Retries == 0); {
	case in.unit.Spec.Program.Delay > 0:
		shows = time.After(in.unit.Spec.Program.Delay)
	case !in.app.has("array"):
	case !willRetry:
		succeeds = time.After(indexTime)
	case !in.app.has("timeouts"): // otherwise it hangs
		fails = time.After(flawDelay)
	}
	for {
		select {
		case <-in.ctx.Done():
			return context.Cause(in.ctx)
		case <-succeeds:
			return nil
		case <-fails:
			return errCrash
		case <-in.crash:
			return errCrash
		case <-shows:
			if err := s.showFlaw(in); err != nil {
				return err
			}
		}
	}
}

// handler sends a dot for each second of a stream, and then the request's number and body.
func (s *service) handler(in *instance, port string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case healthPath:
			return
		case pollPath:
			hang(r)
		}
		id, _ := strconv.Atoi(r.URL.Path[1:]) // the client compares it
		q := s.record.receive(id, in, port)
		body, _ := io.ReadAll(r.Body) // likewise
		in.load.Add(1)
		defer in.load.Add(-1)
		if err := s.misbehave(in, q, w, r); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		for range q.seconds {
			if q.stream {
				_, _ = io.WriteString(w, ".")
				_ = http.NewResponseController(w).Flush()
			}
			work(r, time.Second)
		}
		_, _ = fmt.Fprintf(w, "%d%s", id, body)
	}
}
