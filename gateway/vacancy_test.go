package gateway_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// slowSets is a gateway's client that takes half a second to read a set.
type slowSets struct{ client.Client }

func (c slowSets) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if req.Verb == client.Get && req.Name == "pool" {
		rungroup.Sleep(ctx, 500*time.Millisecond)
	}
	return c.Client.Do(ctx, req)
}

func TestARequestThatEndsWhileASetWithoutUnitsIsReadAgain(t *testing.T) {
	for name, tt := range map[string]struct {
		exists       bool
		wantReported int64
	}{
		"is reported if the set exists": {exists: true, wantReported: 2},
		"is not reported otherwise":     {},
	} {
		t.Run(name, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				if tt.exists {
					s.startSet(0, serving(0))
				}
				reports := &reportTotals{Client: slowSets{s.self.Client()}}
				f := s.frontWith(reports, s.route, gateway.Config{Sets: appSets.Kind()})
				require.Regexp(t, "^(404|503) ", f.get("pool"))

				s.Advance(time.Second)
				f.Timeout = 300 * time.Millisecond
				require.Regexp(t, "deadline exceeded|Timeout exceeded", f.get("pool"))

				s.Advance(10 * time.Second)
				require.Equal(t, tt.wantReported, reports.all.Load())
				require.Equal(t, tt.wantReported, reports.failed.Load())
			})
		})
	}
}
