package gateway_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/gateway"
)

func TestAKeptConnectionNeedsNoAPI(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.startSet(1, serving(0))
		for mayNotWatch, listings := range map[bool]int32{false: 0, true: 10} {
			c := &observedClient{Client: s.self.Client(), mayNotWatch: mayNotWatch}
			f := s.frontWith(c, s.route, gateway.Config{})
			steady := func(requests int, pause time.Duration) {
				for range requests {
					require.Contains(t, f.post("pool", "body"), "200")
					s.Advance(pause)
				}
			}
			steady(1, 100*time.Millisecond)
			c.requests.Store(0)
			steady(100, 100*time.Millisecond)
			require.Equal(t, listings, c.requests.Load())
			c.failure.Store(apierrors.NewServiceUnavailable("away"))
			steady(100, 2*time.Second)
		}
	})
}

func TestARequestWaitsOutADrainWithoutUsingUpItsTime(t *testing.T) {
	for _, target := range []string{"pool", "pool?h2", "web", "web?h2"} {
		t.Run(target, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) {
				s.handler = func(w http.ResponseWriter, r *http.Request) {
					if r.Header.Get("Upgrade") != "" {
						echoSocket(w, r)
					} else if r.Method == http.MethodGet {
						time.Sleep(20 * time.Second)
					}
				}
				spec := serving(0)
				spec.StartsIn, spec.Needs.Policy.Restart, spec.Needs.Policy.GraceSeconds = time.Second, agent.Always, 120
				s.startSet(1, spec)
				s.start("web", spec)
				f := s.front(gateway.Config{WaitTimeout: 5 * time.Second, IdleTimeout: time.Hour})
				options := &websocket.DialOptions{HTTPClient: f.Client}
				socket, _, err := websocket.Dial(t.Context(), "ws://"+target, options) //nolint:bodyclose // the library does
				require.NoError(t, err)
				defer func() { _ = socket.CloseNow() }()
				began, slow := time.Now(), f.getMany(1, target)
				require.Equal(t, "200 ", f.post(target, "leaves an idle connection"))

				s.editSet(func(spec *agent.SetSpec[appSpec]) {
					spec.MaxSurge, spec.MaxUnavailable = new(intstr.FromInt32(0)), new(intstr.FromInt32(1))
					spec.Template.Spec.Needs.Priority = 1
					spec.Template.Spec.StartsIn = 2 * time.Second
				})
				s.edit("web", func(n *agent.Needs) { n.Priority = 1 })
				require.Equal(t, "200 ", f.post(target, "is refused"))
				requireAll(t, 1, slow, "200")
				s.Advance(time.Second)
				require.Less(t, time.Since(began), 30*time.Second)
				s.mu.Lock()
				defer s.mu.Unlock()
				require.Len(t, s.causes, 2, "neither the WebSocket nor the idle connection delays the stop")
			})
		})
	}
}
