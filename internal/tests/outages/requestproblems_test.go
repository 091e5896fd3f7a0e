package outages

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// webHandler serves a request at a unit.
type webHandler func(unit string, w http.ResponseWriter, r *http.Request)

// serveWeb starts the set web. Ten clients send it five requests a second, and each waits for as long as patience returns.
func (s *scene) serveWeb(handle webHandler, patience func(request int) time.Duration) {
	s.startWeb(func(unit string, l net.Listener) error {
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handle(unit, w, r) })}
		return errors.Join(server.Serve(l), server.Close())
	})
	s.sendRequests(s.webGateway(s.client(), gateway.Config{}), patience)
}

func (s *scene) startWeb(serve func(unit string, l net.Listener) error) {
	cfg := platformAgent("a")
	cfg.Runners = []agent.AnyRunner{agent.Runner[*app]{Kind: apps, Run: func(_ context.Context, t *agent.Task[*app]) error {
		l, err := t.Listen("http")
		if err != nil {
			return err
		}
		return serve(t.Unit.Name, l)
	}}}
	s.startFleet(cfg)
	s.applySet(func(spec *setSpec) {
		spec.Replicas, spec.Template.Spec.Ports = new(int32(3)), []agent.Port{{Name: "http"}}
	})
	time.Sleep(5 * time.Second)
}

func (s *scene) webGateway(c client.Client, cfg gateway.Config) *gateway.Gateway {
	g, err := gateway.New(c, apps.Kind(), func(r *http.Request) (gateway.Target, error) {
		return gateway.Target{Namespace: "default", Set: "web", Port: "http", Uncounted: isMarked(r)}, nil
	}, cfg)
	s.must(err)
	return g
}

// isMarked reports whether a request is from the one client whose requests are uncounted.
func isMarked(r *http.Request) bool { return r.URL.Query().Get("n") == "0" }

func (s *scene) sendRequests(g *gateway.Gateway, patience func(request int) time.Duration) {
	var clients sync.WaitGroup
	clients.Go(func() {
		for n := 0; rungroup.Sleep(s.t.Context(), 200*time.Millisecond); n++ {
			clients.Go(func() {
				ctx, cancel := context.WithCancel(s.t.Context()) // as a server does when its client leaves
				defer time.AfterFunc(patience(n), cancel).Stop()
				defer cancel()
				r := httptest.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprint("/?n=", n%10), nil)
				g.ServeHTTP(httptest.NewRecorder(), r)
			})
		}
	})
	s.t.Cleanup(func() {
		clients.Wait()
		s.must(g.Close())
	})
}

func impatient(int) time.Duration { return 3 * time.Second }

func failRequests(s *scene) func() {
	var repaired atomic.Bool
	s.serveWeb(func(_ string, w http.ResponseWriter, _ *http.Request) {
		if !repaired.Load() {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}, impatient)
	return func() { repaired.Store(true) }
}

func hangReplica(s *scene) func() {
	var victim atomic.Value
	s.serveWeb(func(unit string, _ http.ResponseWriter, r *http.Request) {
		if victim.CompareAndSwap(nil, unit); victim.Load() == unit {
			<-r.Context().Done()
		}
	}, impatient)
	return func() {
		name := victim.Load().(string)
		require.Equal(s.t, "gateways avoid its unit "+name+": it does not respond", s.awaitProblem(problems.UnitAvoided).Message)
		s.must(client.For(s.client(), apps).Delete(s.t.Context(), "default", name))
	}
}

func (s *scene) explainRequests(namespace string) []string {
	var e adminapi.Explanation
	s.get(authn.System("admin"), adminapi.ExplainPath+"?resource="+appSets.Kind().String()+"&name=web&namespace="+namespace, &e)
	return e.Requests
}

func TestTheProblemOfASetThatHangsEndsWithTheSet(t *testing.T) {
	testenv.Long(t)
	inScene(t, func(s *scene) {
		s.serveWeb(func(_ string, _ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, impatient)
		p := s.awaitProblem(problems.RequestsFailing)
		require.Regexp(s.t, `^\d+ of \d+ requests failed in the last minute \(\d+ got no response in time\)$`, p.Message)
		require.Equal(s.t, problems.ObjectOf(appSets.Kind(), "default", "web"), p.Object)
		s.must(client.For(s.client(), appSets).Delete(s.t.Context(), "default", "web"))
		s.await(15*time.Second, func(l adminapi.ProblemList) bool { return find(l.Current, problems.RequestsFailing) == nil })
	})
}

func TestAnOutageOfBatchesIsAProblemUntilSomethingEndsIt(t *testing.T) {
	testenv.Long(t)
	for name, c := range map[string]struct {
		hangs  bool
		change func(*setSpec) // nil to send a batch that is served
		late   bool           // further batches fail after the change
	}{
		"successes":              {},
		"successes after a hang": {hangs: true},
		"a rollout":              {change: func(spec *setSpec) { spec.Template.Spec.Ports = []agent.Port{{Name: "http"}, {Name: "b"}} }},
		"no replicas":            {change: func(spec *setSpec) { spec.Replicas = new(int32(0)) }},
		"no replicas, too late":  {change: func(spec *setSpec) { spec.Replicas = new(int32(0)) }, late: true},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				var repaired atomic.Bool
				s.startWeb(func(_ string, l net.Listener) error {
					return http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
						switch {
						case repaired.Load():
						case c.hangs:
							<-r.Context().Done()
						default:
							w.WriteHeader(http.StatusInternalServerError)
						}
					}))
				})
				g := s.webGateway(s.client(), gateway.Config{})
				defer g.Close()
				sendBatch := func() {
					for range 40 {
						ctx, cancel := context.WithTimeout(s.t.Context(), 100*time.Millisecond)
						g.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil))
						cancel()
					}
				}
				isFailing := func(l adminapi.ProblemList) bool { return find(l.Current, problems.RequestsFailing) != nil }

				sendBatch()
				time.Sleep(2 * time.Minute)
				sendBatch()
				s.await(4*gatewayapi.ReportInterval, isFailing)
				time.Sleep(6 * time.Minute)
				require.Contains(s.t, s.awaitProblem(problems.RequestsFailing).Message, "80 of the last 80 requests failed")
				require.Nil(s.t, find(s.list().Ended, problems.RequestsFailing))

				repaired.Store(true)
				if c.change != nil {
					s.applySet(c.change)
				} else {
					sendBatch()
				}
				for i := 0; c.late && i < 3; i++ {
					time.Sleep(15 * time.Second)
					sendBatch()
				}
				if c.late {
					time.Sleep(30 * time.Second)
				}
				s.await(time.Minute, func(l adminapi.ProblemList) bool { return !isFailing(l) })
			})
		})
	}
}

func TestOrdinaryRequestsAreNoProblem(t *testing.T) {
	testenv.Long(t)
	for name, handle := range map[string]webHandler{
		"long polls": func(_ string, _ http.ResponseWriter, r *http.Request) { rungroup.Sleep(r.Context(), 5*time.Second) },
		"marked polls that are abandoned": func(_ string, _ http.ResponseWriter, r *http.Request) {
			if isMarked(r) {
				<-r.Context().Done()
			}
		},
		"client errors": func(_ string, w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNotFound) },
		"marked errors": func(_ string, w http.ResponseWriter, r *http.Request) {
			if isMarked(r) {
				w.WriteHeader(http.StatusInternalServerError)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.serveWeb(handle, func(n int) time.Duration { return time.Duration(6+n%3*4) * time.Second })
				time.Sleep(time.Minute)
				list := s.list()
				require.True(s.t, list.Healthy(), describe(list.Current))
				require.Empty(s.t, list.Ended)
				require.Len(s.t, s.explainRequests("default"), 1)
			})
		})
	}
}

// requireLasting checks that a problem begins within a minute, and does not end in the next two.
func (s *scene) requireLasting(cause string) adminapi.Problem {
	s.t.Helper()
	s.await(time.Minute, func(l adminapi.ProblemList) bool { return find(l.Current, cause) != nil })
	time.Sleep(2 * time.Minute)
	list := s.list()
	require.Nil(s.t, find(list.Ended, cause))
	require.NotNil(s.t, find(list.Current, cause))
	return *find(list.Current, cause)
}

func serveNothing(_ string, l net.Listener) error {
	return http.Serve(l, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }))
}

// stallingClient is a gateway's client whose dials never complete, as when a unit's listen queue is full.
type stallingClient struct{ client.Client }

func (c stallingClient) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if req.Subresource == duplex.DialSubresource {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return c.Client.Do(ctx, req)
}

func TestRequestsThatReachNoUnitAreTheSetsProblem(t *testing.T) {
	testenv.Long(t)
	inScene(t, func(s *scene) {
		s.startWeb(serveNothing)
		s.sendRequests(s.webGateway(stallingClient{Client: s.client()}, gateway.Config{}), impatient)
		s.requireLasting(problems.RequestsFailing)
		require.Nil(s.t, find(s.list().Current, problems.GatewayFailing))
	})
}

func TestRefusalsAtALimitAreAProblem(t *testing.T) {
	testenv.Long(t)
	for name, cfg := range map[string]gateway.Config{"gateway": {MaxRequests: 4}, "tenant": {MaxRequestsPerTenant: 4}} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.startWeb(serveNothing)
				g := s.webGateway(s.client(), cfg)
				for range 4 {
					body, upload := io.Pipe()
					defer upload.Close()
					go g.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", body))
					go func() {
						for err := error(nil); err == nil && rungroup.Sleep(s.t.Context(), 10*time.Second); {
							_, err = upload.Write([]byte("."))
						}
					}()
				}
				s.sendRequests(g, impatient)
				p := s.requireLasting(problems.GatewayFailing)
				require.Regexp(s.t, `^it has itself failed or refused \d+ of \d+ requests`, p.Message)
				require.Equal(s.t, name == "tenant", find(s.list().Current, problems.RequestsFailing) != nil, "only then is the set known")
			})
		})
	}
}

// permitGateways lets gateways do anything with the units, until revoke is called.
func (s *scene) permitGateways() (revoke func()) {
	binding := &rbacv1.ClusterRoleBinding{
		RoleRef:  rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "cluster-admin"},
		Subjects: []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.GroupKind, Name: agentapi.GatewayGroup}},
	}
	binding.Name = "gateways"
	bindings := client.For(s.client(), kind.ClusterRoleBinding)
	_, err := bindings.Create(s.t.Context(), binding)
	s.must(err)
	return func() { s.must(bindings.Delete(s.t.Context(), "", binding.Name)) }
}

func denyGateway(s *scene) func() {
	s.startWeb(serveNothing)
	s.sendRequests(s.webGateway(s.runGateway(s.gatewayConfig("edge")).Client, gateway.Config{}), impatient)
	return func() {
		require.Equal(s.t, "edge", s.awaitProblem(problems.GatewayFailing).Object.Name)
		s.permitGateways()
	}
}

func TestAReportCountsOnceAndOnlyWhereItsUserMayDial(t *testing.T) {
	inScene(t, func(s *scene) {
		cfg := platformConfig()
		cfg.Authorizers = []authz.Authorizer{authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			return authz.Decision{Allowed: a.Subresource == duplex.DialSubresource && a.Namespace == "default"}, nil
		})}
		s.fleet = agenttest.New(s.t, cfg)
		report := &evidence.Report{Source: "one", Sequence: 1, Kind: apps.Kind().String()}
		for _, namespace := range []string{"default", "kube-public"} {
			_, err := client.For(s.client(), appSets).CreateOrUpdate(s.t.Context(), namespace, "web", func(*agent.Set[agent.Needs]) error {
				return nil
			})
			s.must(err)
			rows := []evidence.Row{{Template: "a", Counts: evidence.Counts{Served: 7}}}
			report.Sets = append(report.Sets, evidence.SetReport{Namespace: namespace, Name: "web", Rows: rows})
		}
		send := func(user authn.User) error {
			return gatewayapi.Send(s.t.Context(), s.plane().ClientFor(user), &gatewayapi.Report{Requests: report})
		}
		require.True(s.t, apierrors.IsForbidden(send(plainUser)))
		require.Empty(s.t, s.explainRequests("default"))
		s.must(send(gatewayUser))
		s.must(send(gatewayUser))
		require.Equal(s.t, []string{"0 of 7 requests failed in the last minute"}, s.explainRequests("default"))
		require.Empty(s.t, s.explainRequests("kube-public"))
		report.Sets[0].Rows[0].Failed = -1
		require.ErrorContains(s.t, send(gatewayUser), `the set "web": the counts of the template "a" are out of range`)
	})
}
