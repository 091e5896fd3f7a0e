package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// fault is what a unit does with every probe. The zero value serves it.
type fault string

const (
	hangs fault = "hangs"
	fails fault = "fails"
	slow  fault = "slow"
)

const (
	probeWork  = 20 * time.Millisecond
	slowFactor = 10
)

// injector holds the faults of an agent's units, and records the POSTs that they receive. It is safe for concurrent use.
type injector struct {
	faults sync.Map // by the unit's name

	mu    sync.Mutex
	posts []string // the ID of each delivery
}

// Injection gives a unit a fault, in place of that of its template.
type Injection struct {
	Unit  string
	Fault fault
}

// Inject applies an Injection in an agent.
func (c *Child) Inject(i Injection, _ *none) error { //nolint:unparam // net/rpc requires the error
	c.injector.faults.Store(i.Unit, i.Fault)
	return nil
}

// TakePosts returns the IDs of the POSTs that an agent's units have received since the last call.
func (c *Child) TakePosts(_ none, ids *[]string) error {
	c.injector.mu.Lock()
	defer c.injector.mu.Unlock()
	*ids, c.injector.posts = c.injector.posts, nil
	return nil
}

// probed serves the probes of one unit, over HTTP and as calls of gRPC's health service.
type probed struct {
	health.UnimplementedHealthServer
	injector *injector
	unit     *app
}

func (p probed) register(mux *http.ServeMux) {
	server := grpc.NewServer()
	health.RegisterHealthServer(server, p)
	mux.Handle(health.Health_Check_FullMethodName, server)
	mux.HandleFunc("/probe/{id}", func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // or the server would not notice that the client has left
		if err := p.work(r.Context(), r.Method, r.PathValue("id")); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
}

func (p probed) Check(ctx context.Context, r *health.HealthCheckRequest) (*health.HealthCheckResponse, error) {
	if err := p.work(ctx, http.MethodPost, r.GetService()); err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	return &health.HealthCheckResponse{}, nil
}

func (p probed) work(ctx context.Context, method, id string) error {
	if method == http.MethodPost {
		p.injector.mu.Lock()
		p.injector.posts = append(p.injector.posts, id)
		p.injector.mu.Unlock()
	}
	current := p.unit.Spec.Fault
	if injected, found := p.injector.faults.Load(p.unit.Name); found {
		current = injected.(fault)
	}
	switch current {
	case fails:
		return errors.New("this unit fails every request")
	case hangs:
		<-ctx.Done()
	case slow:
		rungroup.Sleep(ctx, slowFactor*probeWork)
	default:
		rungroup.Sleep(ctx, probeWork)
	}
	return ctx.Err()
}
