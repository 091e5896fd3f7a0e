package agent_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/private"
)

const (
	jobUser = "system:unit:jobs.example.com:default/j"
	jobPath = "/apis/example.com/v1/namespaces/default/jobs/j"
	fromJob = "unit j, user " + jobUser
)

// describeCaller responds with the caller, and then with the input.
func describeCaller(_ context.Context, call kind.Call) (io.ReadCloser, error) {
	unit := "none"
	if call.Unit != nil {
		unit = call.Unit.(*job).Name
	}
	var response io.Reader = strings.NewReader(fmt.Sprintf("unit %s, user %s%s", unit, call.User.Username, call.Body))
	if call.Input != nil {
		response = io.MultiReader(response, call.Input)
	}
	return io.NopCloser(response), nil
}

// withCaller adds the subresources caller and own with an audience, and plain without one. Only a kind of units gets own.
func withCaller(k *kind.Kind, audience string) *kind.Kind {
	handlers := map[string]kind.Handler{
		"caller": {Audience: audience, AnyObject: true, Get: describeCaller, Post: describeCaller, Upgrade: describeCaller},
		"plain":  {Get: describeCaller},
	}
	if k.Is(jobs.Kind()) {
		handlers["own"] = kind.Handler{Audience: audience, Get: describeCaller}
	}
	return k.With(kind.Strategy{Handlers: handlers})
}

// callSite is a tokenSite whose jobs and machines have the subresources of withCaller, for the audience files.
type callSite struct {
	*tokenSite
	decision atomic.Pointer[authz.Decision] // of the application's authorizer about units; nil means no opinion
	audit    auditLines
}

func withCalls(t *testing.T, test func(*testing.T, *callSite)) {
	synctest.Test(t, func(t *testing.T) {
		s, cfg := &callSite{tokenSite: &tokenSite{t: t}}, farmConfig()
		same := func(j *job) (*job, error) { return &job{ObjectMeta: j.ObjectMeta, Spec: j.Spec, Status: j.Status}, nil }
		older := kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1beta1", "Job")).Version(kind.Conversions(jobs, same, same))
		cfg.Kinds = []*kind.Kind{withCaller(machines.Kind(), "files"), withCaller(jobs.Kind(), "files"), older.Kind(), daemons.Kind()}
		cfg.Authorizers, cfg.Audit = []authz.Authorizer{s}, &audit.Config{Writer: &s.audit}
		cfg.Tokens = map[string]authn.User{"admin": authn.System("admin"), "bob": {Name: "bob"}}
		s.Fleet = agenttest.New(t, cfg)
		s.a = s.addAgent("a")
		s.submit(agent.Needs{})
		test(t, s)
	})
}

func (s *callSite) Authorize(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	if d := s.decision.Load(); d != nil && a.User.In("system:units") {
		return *d, nil
	}
	return authz.Decision{}, nil
}

// send returns the status and the body of the response to a request. header alternates names and values.
func (s *callSite) send(method, path, token string, header ...string) (int, string) {
	r, w := httptest.NewRequest(method, path, nil), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+token)
	for i := 0; i < len(header); i += 2 {
		r.Header.Add(header[i], header[i+1])
	}
	s.ControlPlane().ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

func (s *callSite) requireResponse(wantCode int, wantText, path, token string, header ...string) {
	s.t.Helper()
	code, text := s.send(http.MethodGet, path, token, header...)
	require.Equal(s.t, wantCode, code, "%s: %s", path, text)
	require.Contains(s.t, text, wantText, path)
}

func requireCaller(t *testing.T, c client.Client) {
	t.Helper()
	response, err := client.For(c, jobs).Post(t.Context(), "default", "j", "caller", []byte("!"))
	require.NoError(t, err)
	require.Equal(t, fromJob+"!", string(response))
}

func tokenFile(t *testing.T, run *task, name string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(run.TokenDir, name))
	require.NoError(t, err)
	return string(content)
}

func TestUnitCallsAHandler(t *testing.T) {
	withCalls(t, func(t *testing.T, s *callSite) {
		c := s.latest.Load().ClientFor("files")
		requireCaller(t, c)
		for _, path := range []string{jobPath, strings.Replace(jobPath, "v1", "v1beta1", 1), "/apis/example.com/v1/machines/a"} {
			s.requireResponse(http.StatusOK, fromJob, path+"/caller", s.token())
		}
		input, sender := io.Pipe()
		defer sender.Close()
		stream, err := c.Do(t.Context(), &client.Request{
			Verb: client.Create, Kind: jobs.Kind(), Namespace: "default", Name: "j", Subresource: "caller", Call: &kind.Call{Input: input},
		})
		require.NoError(t, err)
		first := make([]byte, len(fromJob))
		_, err = io.ReadFull(stream.Body, first)
		require.NoError(t, err)
		require.Equal(t, fromJob, string(first))
		require.NoError(t, stream.Body.Close())
		s.Advance(time.Second)
		require.Contains(t, s.audit.String(), fmt.Sprintf(`"username":%q,"uid":%q`, jobUser, s.latest.Load().Unit.UID))

		require.NoError(t, s.ControlPlane().RotateAccountKey(t.Context(), 0))
		s.RestartControlPlane()
		s.Advance(timeout / 2)
		requireCaller(t, c)

		_, err = client.For(c, jobs).Get(t.Context(), "default", "j")
		require.ErrorContains(t, err, "serves only to call a kind.Handler")
		_, err = client.For(s.latest.Load().ClientFor("mail"), jobs).Post(t.Context(), "default", "j", "caller", nil)
		require.ErrorContains(t, err, "want one of Needs.Tokens")
	})
}

func TestOtherCallersOfAHandlerAreNoUnits(t *testing.T) {
	withCalls(t, func(t *testing.T, s *callSite) {
		path, run := jobPath+"/caller", s.latest.Load()
		s.requireResponse(http.StatusOK, "unit none, user system:admin", path, "admin")
		s.requireResponse(http.StatusForbidden, "bob", path, "bob")
		s.requireResponse(http.StatusUnauthorized, "Unauthorized", path, "")
		s.requireResponse(http.StatusForbidden, jobUser, path, "admin", "Impersonate-User", jobUser, "Impersonate-Group", "system:units")

		request := &client.Request{
			Verb: client.Get, Kind: jobs.Kind(), Namespace: "default", Name: "j", Subresource: "caller", Call: &kind.Call{Unit: run.Unit},
		}
		_, err := run.Client.Do(t.Context(), request)
		require.True(t, apierrors.IsForbidden(err), "the agent: %v", err)
		response, err := s.Client().Do(t.Context(), request)
		require.NoError(t, err)
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.Contains(t, string(text), "unit none")
	})
}

func TestUnitTokenOpensOnlyItsHandlers(t *testing.T) {
	withCalls(t, func(t *testing.T, s *callSite) {
		s.decision.Store(&authz.Decision{Allowed: true})
		token, path := s.token(), jobPath+"/caller"
		for _, other := range []string{
			jobPath, jobPath + "/plain", jobPath + "/status", jobPath + "/log", jobPath + "/caller/more", "/apis",
			"/apis/example.com/v1/jobs", "/api/v1/namespaces/default/secrets", "/metrics", "/keelson/v1/ca",
		} {
			s.requireResponse(http.StatusUnauthorized, "Unauthorized", other, token)
		}
		for _, method := range []string{http.MethodPut, http.MethodPatch, http.MethodDelete} {
			code, _ := s.send(method, path, token)
			require.Equal(t, http.StatusMethodNotAllowed, code, method)
		}
		s.requireResponse(http.StatusNotFound, "", strings.Replace(path, "/namespaces", "/watch/namespaces", 1), token)
		s.requireResponse(http.StatusBadRequest, "explain", path+"?explain=true", token)
		s.requireResponse(http.StatusUnauthorized, "for the audience", path, tokenFile(t, s.latest.Load(), "db"))
		s.requireResponse(http.StatusForbidden, "cannot impersonate", path, token, "Impersonate-User", "bob")
		s.requireResponse(http.StatusForbidden, wellknown.FenceHeader, path, token, wellknown.FenceHeader, "any")

		_, err := client.For(s.Client(), kind.Namespace).Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "other"}})
		require.NoError(t, err)
		for _, namespace := range []string{"default", "other"} {
			sibling := newJob("k", jobSpec{Needs: agent.Needs{Agent: "absent"}})
			sibling.Namespace = namespace
			_, err = s.jobs().Create(t.Context(), sibling)
			require.NoError(t, err)
		}
		s.requireResponse(http.StatusOK, fromJob, "/apis/example.com/v1/namespaces/default/jobs/k/caller", token)
		for _, version := range []string{"v1", "v1beta1"} {
			siblings := "/apis/example.com/" + version + "/namespaces/default/jobs/"
			s.requireResponse(http.StatusOK, fromJob, siblings+"j/own", token)
			s.requireResponse(http.StatusForbidden, "only its own object", siblings+"k/own", token)
		}
		for _, object := range []string{"namespaces/other/jobs/k", "namespaces/other/jobs/absent", "jobs/k"} {
			s.requireResponse(http.StatusForbidden, "its own namespace", "/apis/example.com/v1/"+object+"/caller", token)
		}

		s.decision.Store(&authz.Decision{Denied: true, Reason: "closed today"})
		s.requireResponse(http.StatusForbidden, "closed today", path, token)
	})
}

func TestHandlerRejectsAnEndedBinding(t *testing.T) {
	withCalls(t, func(t *testing.T, s *callSite) {
		evicted, token := s.latest.Load(), s.token()
		s.evict()
		s.Advance(4 * time.Second)
		requireCaller(t, evicted.ClientFor("files")) // in its grace period
		s.awaitStart(2)
		_, err := client.For(evicted.ClientFor("files"), jobs).Post(t.Context(), "default", "j", "caller", nil)
		require.True(t, apierrors.IsUnauthorized(err), "%v", err)
		require.ErrorContains(t, err, "binding has ended")
		requireCaller(t, s.latest.Load().ClientFor("files"))

		withCertificate := &client.Request{
			Verb: client.Get, Kind: jobs.Kind(), Namespace: "default", Name: "j", Subresource: "caller", Call: &kind.Call{},
		}
		private.Of(withCertificate).Token = token
		_, err = evicted.Client.Do(t.Context(), withCertificate)
		require.ErrorContains(t, err, "binding has ended")
	})
}

func TestHandlerRejectsAnUploadThatOutlastsItsBinding(t *testing.T) {
	withCalls(t, func(t *testing.T, s *callSite) {
		body, sender := io.Pipe()
		r, w := httptest.NewRequest(http.MethodPost, jobPath+"/caller", body), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+s.token())
		var serving sync.WaitGroup
		serving.Go(func() { s.ControlPlane().ServeHTTP(w, r) })
		_, err := io.WriteString(sender, "late")
		require.NoError(t, err)
		s.evict()
		s.awaitStart(2)
		require.NoError(t, sender.Close())
		serving.Wait()
		require.Equal(t, http.StatusUnauthorized, w.Code, w.Body.String())
	})
}

func TestTokenDirLeadsToTheAPI(t *testing.T) {
	withCalls(t, func(t *testing.T, s *callSite) {
		call := func() {
			t.Helper()
			run := s.latest.Load()
			require.Equal(t, jobPath, tokenFile(t, run, "_path"))
			c, err := https.New(https.Config{
				Server: "https://" + tokenFile(t, run, "_address"), ServerName: trust.ServerName, Dial: s.Dial,
				CAData: []byte(tokenFile(t, run, "_ca.crt")), Token: tokenFile(t, run, "files"),
			})
			require.NoError(t, err)
			defer c.Close()
			requireCaller(t, c)
		}
		call()
		first := tokenFile(t, s.latest.Load(), "_ca.crt")
		for _, step := range []string{"trust", "issue", "retire"} {
			require.NoError(t, s.ControlPlane().RotateCA(t.Context(), controlplane.CARotation{Step: step}))
			call()
			s.Advance(time.Minute)
			call()
		}
		require.NotContains(t, tokenFile(t, s.latest.Load(), "_ca.crt"), first)
	})
}

// An agent of an earlier release has left only the tokens.
func TestTokenDirIsCompletedOffline(t *testing.T) {
	withTokens(t, agent.Needs{Policy: agent.Policy{OnLost: agent.Stay}}, func(t *testing.T, s *tokenSite) {
		first, want := s.latest.Load(), map[string]string{}
		s.a.Cut()
		s.a.Crash()
		for _, name := range []string{"_address", "_ca.crt", "_path"} {
			want[name] = tokenFile(t, first, name)
			require.NoError(t, os.Remove(filepath.Join(first.TokenDir, name)))
		}
		s.a.Restart()
		for end := time.Now().Add(3 * timeout); s.latest.Load() == first && time.Now().Before(end); {
			s.Advance(100 * time.Millisecond)
		}
		require.NotSame(t, first, s.latest.Load(), "it has started offline")
		for name, content := range want {
			require.Equal(t, content, tokenFile(t, s.latest.Load(), name))
		}
	})
}

func TestAudienceThatCannotWork(t *testing.T) {
	global := kind.Must(kind.Define[jobSpec, jobStatus]("example.com/v1", "Global")).ClusterScoped()
	for want, adjust := range map[string]func(*controlplane.Config){
		"want a DNS name":  func(cfg *controlplane.Config) { cfg.Kinds[1] = withCaller(jobs.Kind(), "My Files") },
		"no kind of units": func(cfg *controlplane.Config) { cfg.Agents = nil },
		"set Agents.Runs": func(cfg *controlplane.Config) {
			cfg.Kinds = append(cfg.Kinds, vms.Kind())
			cfg.Agents = []controlplane.Agents{{Kind: machines.Kind(), Units: vms.Kind(), Field: "spec.machine"}}
		},
		"set AnyObject": func(cfg *controlplane.Config) {
			handlers := map[string]kind.Handler{"caller": {Audience: "files", Get: describeCaller}}
			cfg.Kinds[0] = machines.Kind().With(kind.Strategy{Handlers: handlers})
		},
		"are cluster-scoped": func(cfg *controlplane.Config) {
			cfg.Kinds, cfg.Agents[0].Runs = append(cfg.Kinds, global.Kind()), []agent.AnyUnits{agent.Units[*job]{Kind: global}}
		},
	} {
		cfg := farmConfig()
		cfg.Listen, cfg.Kinds[1] = "127.0.0.1:0", withCaller(jobs.Kind(), "files")
		adjust(&cfg)
		_, err := controlplane.New(cfg)
		require.ErrorContains(t, err, want)
		require.ErrorContains(t, err, "caller")
	}
}

// inCallingSite has three members, and a job on an agent that adjust configures.
func inCallingSite(t *testing.T, adjust func(*site, *agent.Config), test func(*testing.T, *site, *task)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 3, func(s *site, i int, cfg *controlplane.Config) {
			farm := farmConfig()
			farm.Kinds[1] = withCaller(jobs.Kind(), "files")
			cfg.Kinds, cfg.Agents, cfg.Scheduler = farm.Kinds, farm.Agents, farm.Scheduler
			s.byMemberConfig(i, cfg)
		})
		started := make(chan *task, 1)
		cfg := s.agentConfig("a", t.TempDir(), s.token)
		cfg.Handler, cfg.Listener, cfg.MinFreeBytes = nil, nil, -1
		cfg.Runners = []agent.AnyRunner{agent.Runner[*job]{Kind: jobs, Run: func(ctx context.Context, run *task) error {
			started <- run
			<-ctx.Done()
			return nil
		}}}
		adjust(s, &cfg)
		a, err := agent.Join(t.Context(), cfg)
		require.NoError(t, err)
		background(t, func(ctx context.Context) error {
			defer a.Close()
			return a.Run(ctx)
		})
		_, err = client.For(s.cp.Client(), jobs).Create(t.Context(), newJob("j", jobSpec{Needs: agent.Needs{Tokens: []string{"files"}}}))
		require.NoError(t, err)
		run := <-started
		pass(time.Minute)
		test(t, s, run)
		require.NoError(t, a.Leave(t.Context()))
	})
}

func TestUnitCallsFollowTheMembers(t *testing.T) {
	direct := func(_ *site, cfg *agent.Config) { cfg.Servers = []string{"https://" + privateAddress(0)} }
	inCallingSite(t, direct, func(t *testing.T, s *site, run *task) {
		for i, member := range s.planes {
			r, w := httptest.NewRequest(http.MethodGet, jobPath+"/caller", nil), httptest.NewRecorder()
			r.Header.Set("Authorization", "Bearer "+tokenFile(t, run, "files"))
			member.ServeHTTP(w, r)
			require.Equal(t, fromJob, w.Body.String(), "member %d", i)
		}
		requireCaller(t, run.ClientFor("files"))
		require.Equal(t, privateAddress(0), tokenFile(t, run, "_address"))
		require.NoError(t, s.stops[0]())
		pass(timeout / 2)
		requireCaller(t, run.ClientFor("files"))
		require.Contains(t, []string{privateAddress(1), privateAddress(2)}, tokenFile(t, run, "_address"))
	})
}

func TestTokenDirHasNoPrivateAddress(t *testing.T) {
	behindNAT := func(s *site, cfg *agent.Config) {
		cfg.Servers, cfg.Dial = []string{"https://" + balancerAddress}, s.dialFromNAT
	}
	inCallingSite(t, behindNAT, func(t *testing.T, s *site, run *task) {
		s.epoch.Add(1) // the agent moves on to a discovered address, and reaches the balancer in its place
		pass(timeout)
		require.Equal(t, balancerAddress, tokenFile(t, run, "_address"))
		requireCaller(t, run.ClientFor("files"))
	})
}
