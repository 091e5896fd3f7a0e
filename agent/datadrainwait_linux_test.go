package agent_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

// surveyedClient counts the lists of Leases, and the watches.
type surveyedClient struct {
	client.Client
	watchErr       error // may be nil
	lists, watches atomic.Int32
}

func (c *surveyedClient) Do(ctx context.Context, r *client.Request) (*client.Response, error) {
	if r.Verb == client.List && r.Kind.Is(kind.Lease.Kind()) {
		c.lists.Add(1)
	}
	return c.Client.Do(ctx, r)
}

func (c *surveyedClient) Watch(ctx context.Context, r *client.Request) (client.Watcher, error) {
	if c.watches.Add(1); c.watchErr != nil {
		return nil, c.watchErr
	}
	return c.Client.Watch(ctx, r)
}

func TestAWaitingDrainWatches(t *testing.T) {
	denial := apierrors.NewForbidden(jobs.Kind().GroupResource(), "", errors.New("it may not watch"))
	for name, c := range map[string]struct {
		watchErr     error
		returns      bool // the member comes back, instead of being scaled down
		lists        int  // in five seconds
		keepsWatches bool // it opens further ones meanwhile
	}{
		"until the member returns": {returns: true},
		"until the set is scaled":  {},
		"unless its user may not":  {watchErr: denial, lists: 10},
		"unless the watches fail":  {watchErr: apierrors.NewServiceUnavailable("away"), lists: 10, keepsWatches: true},
	} {
		t.Run(name, func(t *testing.T) {
			var blocked atomic.Bool
			block := admission.Plugin{Name: "block", Validate: func(_ context.Context, r *admission.Request) error {
				if _, ok := r.Object.(*job); ok && r.Old == nil && blocked.Load() {
					return errors.New("no new units")
				}
				return nil
			}}
			inFarm(t, func(t *testing.T, f *farm) {
				f.dataHost("a")
				f.changeCrew(func(s *agent.SetSpec[jobSpec]) {
					s.Ordered, s.Replicas, s.Template.Spec = true, new(int32(1)), keeping(agent.Move, 0)
				})
				f.dataHost("b")
				blocked.Store(true)
				f.deleteWithData("crew-0")
				pass(5 * time.Second)

				cfg, counting, done := farmConfig(), &surveyedClient{Client: f.cp.Client(), watchErr: c.watchErr}, make(chan error, 1)
				f.adjust(&cfg)
				go func() {
					_, err := cfg.Agents[0].DrainData(t.Context(), counting, controlplane.DataDrain{Agent: "a"})
					done <- err
				}()
				pass(2100 * time.Millisecond)
				counting.lists.Store(0)
				counting.watches.Store(0)
				pass(5 * time.Second)
				require.Empty(t, done)
				require.EqualValues(t, c.lists, counting.lists.Load())
				require.Equal(t, c.keepsWatches, counting.watches.Load() > 0)

				// Either ends the wait before the drain would survey again by itself.
				if c.returns {
					blocked.Store(false)
					f.changeCrew(func(s *agent.SetSpec[jobSpec]) { s.MinReadySeconds = 1 }) // which ends its back-off
				} else {
					f.scaleCrew(0)
				}
				require.Len(t, done, 1)
				require.NoError(t, <-done)
			}, withGroupSets, func(cfg *controlplane.Config) { cfg.Admission = append(cfg.Admission, block) })
		})
	}
}
