package gateway_test

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// reportTotals is a gateway's client. It adds up the requests to sets that the gateway reports.
type reportTotals struct {
	client.Client
	all, failed atomic.Int64
}

func (c *reportTotals) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	var report gatewayapi.Report
	if gatewayapi.IsReport(req) && json.Unmarshal(req.Call.Body, &report) == nil {
		for _, set := range report.Requests.Sets {
			for _, row := range set.Rows {
				c.all.Add(row.Total())
				c.failed.Add(row.Bad())
			}
		}
	}
	return c.Client.Do(ctx, req)
}

func TestAPlannedStopExcusesOnlyTheRequestsThatItCuts(t *testing.T) {
	scaleDown := func(s *service) {
		_, err := client.For(s.Client(), appSets).Mutate(s.t.Context(), "default", "pool", func(set *agent.Set[appSpec]) error {
			set.Spec.Replicas = new(int32(0))
			return nil
		})
		require.NoError(s.t, err)
	}
	for name, tt := range map[string]struct {
		stop       func(*service, *agenttest.Agent)
		wantFailed int64
	}{
		"the set is scaled down": {stop: func(s *service, _ *agenttest.Agent) { scaleDown(s) }},
		"the agent stops":        {stop: func(_ *service, machine *agenttest.Agent) { machine.Stop() }},
		"the machine dies before it learns of the stop": {
			stop: func(s *service, machine *agenttest.Agent) {
				machine.Freeze()
				scaleDown(s)
				s.Advance(time.Second)
				machine.Crash()
			},
			wantFailed: 2,
		},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				s.handler = func(w http.ResponseWriter, r *http.Request) {
					if r.URL.Path == "/stream" {
						_ = http.NewResponseController(w).Flush()
					}
					hangCall(w, r)
				}
				machine, spec := s.addMachine("b"), serving(0)
				spec.Needs.Agent = "b"
				s.startSet(1, spec)
				reports := &reportTotals{Client: s.self.Client()}
				f := s.frontWith(reports, s.route, gateway.Config{})

				var requests sync.WaitGroup
				for _, target := range []string{"pool/poll", "pool/stream"} {
					requests.Go(func() { f.post(target, "text") })
				}
				s.Advance(3 * time.Second)
				tt.stop(s, machine)
				requests.Wait()

				s.Advance(10 * time.Second)
				require.EqualValues(t, 2, reports.all.Load())
				require.Equal(t, tt.wantFailed, reports.failed.Load())
			})
		})
	}
}
