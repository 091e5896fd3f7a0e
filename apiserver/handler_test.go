package apiserver_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/membody"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

type machineSpec struct {
	Image string `json:"image,omitempty"`
}

type machine = kind.Object[machineSpec, struct{}]

// readOnly lets the user "reader" get anything, and everybody else do anything.
type readOnly struct{}

func (readOnly) Authorize(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	return authz.Decision{Allowed: a.User.Name != "reader" || a.Verb == "get"}, nil
}

// handlerFixture is a server with a cluster-scoped kind that has handlers, and one object, m.
type handlerFixture struct {
	machines kind.Type[*machine]
	server   *apiserver.Server
	listener *memnet.Listener
	follows  chan *io.PipeWriter // gets the writing end of each log

	mu     sync.Mutex
	events []string // "user verb subresource code" of each audited request
}

func newHandlerFixture(t *testing.T) *handlerFixture {
	f := &handlerFixture{follows: make(chan *io.PipeWriter, 1), listener: memnet.Listen("api")}
	f.machines = kind.Must(kind.Define[machineSpec, struct{}]("vms.example.com/v1", "Machine")).ClusterScoped().With(kind.Strategy{Handlers: map[string]kind.Handler{
		"console": {Get: func(context.Context, kind.Call) (io.ReadCloser, error) {
			r, w := io.Pipe()
			f.follows <- w
			return r, nil
		}},
		"log": {Get: func(_ context.Context, call kind.Call) (io.ReadCloser, error) {
			return io.NopCloser(strings.NewReader(call.Object.(*machine).Spec.Image + " " + call.Query.Get("tail"))), nil
		}},
		"restart": {Post: func(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
			switch string(call.Body) {
			case "":
				_, err := client.For(f.server.Client(authn.User{Name: "handler"}), f.machines).Mutate(ctx, "", "m", func(m *machine) error { m.Spec.Image = "new"; return nil })
				return nil, err
			case "busy":
				return nil, apierrors.NewConflict(f.machines.Kind().GroupResource(), "m", errors.New("busy"))
			case "fail":
				return nil, errors.New("agent is down")
			case "complete":
				return membody.New([]byte("done")), nil
			case "panic":
				panic("oops")
			}
			return io.NopCloser(strings.NewReader(call.User.Username + " " + string(call.Body))), nil
		}},
	}})
	log, err := audit.New(audit.Config{InProcess: true, Reads: true, Writer: audit.Func(func(line []byte) error {
		var e struct {
			Stage, Verb    string
			User           struct{ Username string }
			ObjectRef      struct{ Subresource string }
			ResponseStatus struct{ Code int }
		}
		err := json.Unmarshal(line, &e)
		f.mu.Lock()
		defer f.mu.Unlock()
		if e.Stage == "ResponseComplete" {
			f.events = append(f.events, fmt.Sprint(e.User.Username, " ", e.Verb, " ", e.ObjectRef.Subresource, " ", e.ResponseStatus.Code))
		}
		return err
	})})
	require.NoError(t, err)
	go func() { _ = log.Run(t.Context()) }()
	var admin client.Client
	f.server, admin = start(t, func(cfg *apiserver.Config) {
		cfg.Kinds, cfg.Authorizer, cfg.Audit = []*kind.Kind{f.machines.Kind()}, readOnly{}, log
		cfg.Authenticator = authn.Tokens(map[string]authn.User{"ann": {Name: "ann"}, "reader": {Name: "reader"}})
	})
	front := &http.Server{Handler: f.server, ReadHeaderTimeout: time.Minute}
	go func() { _ = front.Serve(f.listener) }()
	t.Cleanup(func() { require.NoError(t, front.Close()) })
	_, err = client.For(admin, f.machines).Create(t.Context(), &machine{ObjectMeta: metav1.ObjectMeta{Name: "m"}, Spec: machineSpec{Image: "linux"}})
	require.NoError(t, err)
	return f
}

func TestHandlers(t *testing.T) {
	for name, connect := range map[string]func(t *testing.T, f *handlerFixture, user string) client.Client{
		"in process": func(_ *testing.T, f *handlerFixture, user string) client.Client {
			return f.server.Client(authn.User{Name: user})
		},
		"HTTP": func(t *testing.T, f *handlerFixture, user string) client.Client {
			c, err := https.New(https.Config{Server: "http://127.0.0.1", Dial: f.listener.DialContext, Token: user})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, ctx := newHandlerFixture(t), t.Context()
				ann := connect(t, f, "ann")
				machines, reader := client.For(ann, f.machines), client.For(connect(t, f, "reader"), f.machines)

				log, err := reader.Stream(ctx, "", "m", "log", url.Values{"tail": {"5"}})
				require.NoError(t, err)
				text, err := io.ReadAll(log)
				require.NoError(t, errors.Join(err, log.Close()))
				require.Equal(t, "linux 5", string(text))

				text, err = machines.Post(ctx, "", "m", "restart", []byte("now"))
				require.NoError(t, err)
				require.Equal(t, "ann now", string(text))
				text, err = machines.Post(ctx, "", "m", "restart", nil)
				require.NoError(t, err)
				require.Empty(t, text)

				_, err = reader.Post(ctx, "", "m", "restart", nil)
				require.True(t, apierrors.IsForbidden(err), err)
				for _, c := range []struct {
					name, subresource, body string
					is                      func(error) bool
				}{
					{"m", "restart", "busy", apierrors.IsConflict},
					{"m", "restart", "fail", apierrors.IsInternalError},
					{"m", "restart", "panic", apierrors.IsInternalError},
					{"missing", "restart", "", apierrors.IsNotFound},
					{"m", "reboot", "", apierrors.IsNotFound},
					{"m", "log", "", apierrors.IsMethodNotSupported},
				} {
					_, err = machines.Post(ctx, "", c.name, c.subresource, []byte(c.body))
					require.True(t, c.is(err), "%v: %v", c, err)
				}
				_, err = ann.Do(ctx, &client.Request{Verb: client.Create, Kind: f.machines.Kind(), Name: "m", Subresource: "restart", Call: &kind.Call{}, DryRun: true})
				require.True(t, apierrors.IsBadRequest(err), err)

				// A stream is delivered as it is written, outlasts the request timeout, and ends for the handler when the client leaves.
				console, err := machines.Stream(ctx, "", "m", "console", nil)
				require.NoError(t, err)
				w, lines := <-f.follows, bufio.NewReader(console)
				for range 2 {
					go func() { _, _ = io.WriteString(w, "tick\n") }()
					line, err := lines.ReadString('\n')
					require.NoError(t, err)
					require.Equal(t, "tick\n", line)
					time.Sleep(time.Hour)
				}
				require.NoError(t, console.Close())
				time.Sleep(time.Second) // From Go 1.27 on, net/http briefly keeps reading a closed body.
				_, err = io.WriteString(w, "late")
				require.ErrorIs(t, err, io.ErrClosedPipe)

				// A stream that breaks does not look complete.
				console, err = machines.Stream(ctx, "", "m", "console", nil)
				require.NoError(t, err)
				require.NoError(t, (<-f.follows).CloseWithError(errors.New("agent is gone")))
				_, err = io.ReadAll(console)
				require.Error(t, err)
				require.NoError(t, console.Close())

				synctest.Wait()
				f.mu.Lock()
				defer f.mu.Unlock()
				require.Subset(t, f.events, []string{"reader get log 200", "ann create restart 200", "reader create restart 403", "handler update  200"})
			})
		})
	}
}

func TestCompleteResponseIsNotStreamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := newHandlerFixture(t).server.HandlerFor(authn.User{Name: "ann"})
		for body, want := range map[string]string{"complete": "done", "stream": "ann stream"} {
			w := httptest.NewRecorder()
			api.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/apis/vms.example.com/v1/machines/m/restart", strings.NewReader(body)))
			require.Equal(t, want, w.Body.String())
			require.Equal(t, body == "stream", w.Flushed, body)
		}
	})
}

func TestHandlersAreInDiscovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newHandlerFixture(t)
		web := &http.Client{Transport: &http.Transport{DialContext: f.listener.DialContext, DisableKeepAlives: true}}
		get := func(path string, into any) {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1"+path, nil)
			require.NoError(t, err)
			req.Header.Set("Authorization", "Bearer ann")
			resp, err := web.Do(req)
			require.NoError(t, err)
			require.NoError(t, errors.Join(json.NewDecoder(resp.Body).Decode(into), resp.Body.Close()))
		}
		var list metav1.APIResourceList
		get("/apis/vms.example.com/v1", &list)
		verbs := map[string]string{}
		for _, r := range list.APIResources[1:] {
			require.False(t, r.Namespaced)
			verbs[r.Name] = strings.Join(r.Verbs, ",")
		}
		require.Equal(t, map[string]string{"machines/console": "get", "machines/log": "get", "machines/restart": "create", "machines/status": "get,patch,update"}, verbs)

		var doc struct{ Paths map[string]map[string]any }
		get("/openapi/v3/apis/vms.example.com/v1", &doc)
		require.Contains(t, doc.Paths["/apis/vms.example.com/v1/machines/{name}/restart"], "post")
		require.NotContains(t, doc.Paths["/apis/vms.example.com/v1/machines/{name}/restart"], "get")
	})
}

func TestSubresourceWithoutHandlerIsReported(t *testing.T) {
	core, logs := observer.New(zap.WarnLevel)
	start(t, func(cfg *apiserver.Config) {
		cfg.Logger, cfg.Kinds = zap.New(core), []*kind.Kind{pods.Kind(), fleets.With(kind.Strategy{Subresources: []string{"status", "log"}}).Kind()}
	})
	require.Equal(t, 1, logs.Len())
	require.Equal(t, "log", logs.All()[0].ContextMap()["subresource"])
}
