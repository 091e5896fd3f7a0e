package sets_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// A gRPC server resets a call at its deadline, which can reach the gateway before the client's own cancellation does.
func TestATemplateWhoseCallsOutlastTheirDeadlinesIsWorse(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHostThatRuns("a", 4, func(ctx context.Context, task *agent.Task[*server]) error {
			l, err := task.Listen("http")
			if err != nil {
				return err
			}
			calls := grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
				if version(task.Unit) == "2" {
					<-ctx.Done()
				}
				return nil
			}))
			defer calls.Stop()
			_ = task.UpdateStatus(ctx, func(s *server) { s.Status.Ready = true }) // fails only if the unit is stopped
			return calls.Serve(l)
		})
		f.createWithNeeds(setSpec{Replicas: new(int32(2))}, agent.Needs{Ports: []agent.Port{{Name: "http"}}})
		g, err := gateway.New(f.Client(), servers.Kind(), func(*http.Request) (gateway.Target, error) {
			return gateway.Target{Namespace: "default", Set: "web", Port: "http", HTTP2: true}, nil
		}, gateway.Config{})
		require.NoError(t, err)

		var clients sync.WaitGroup
		clients.Go(func() {
			for rungroup.Sleep(t.Context(), usualGap) {
				r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/test.Service/Call", nil)
				r.ProtoMajor, r.Header = 2, http.Header{"Content-Type": {"application/grpc"}, "Grpc-Timeout": {"1S"}}
				clients.Go(func() { g.ServeHTTP(httptest.NewRecorder(), r) })
			}
		})
		t.Cleanup(func() {
			clients.Wait()
			require.NoError(t, g.Close())
		})

		f.Advance(6 * time.Second)
		f.roll("2")
		require.Contains(t, message(f.awaitOutcome(), "Progressing"), "got no response in time), so it is worse than revision 1")
	})
}
