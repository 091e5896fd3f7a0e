package audit_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const policy = `
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
- {level: None, users: [quiet]}
- {level: Metadata, resources: [{resources: [secrets]}]}
- {level: RequestResponse, verbs: [create, patch, list], resources: [{resources: ['*']}]}
- {level: Request, namespaces: [default]}
- {level: Metadata, nonResourceURLs: ['/version*'], omitStages: []}
`

func ExampleReadPolicy() {
	_, err := audit.ReadPolicy([]byte("apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Everything}]"))
	fmt.Println(err)
	// Output: audit policy: rules[0].level: "Everything" is none of [None Metadata Request RequestResponse]
}

// lines is a writer that keeps events.
type lines struct {
	mu  sync.Mutex
	out bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.out.Write(p)
}

// served runs a server with a log, has use send requests, and gives the events that are there when all has ended.
func served(t *testing.T, cfg audit.Config, use func(s *apiserver.Server), change ...func(*apiserver.Config)) []audit.Event {
	out := &lines{}
	cfg.Writer = out
	log, err := audit.New(cfg)
	require.NoError(t, err)
	st, err := store.Open(context.Background(), store.Config{})
	require.NoError(t, err)
	config := apiserver.Config{
		Kinds: []*kind.Kind{kind.ConfigMap.Kind(), kind.Secret.Kind()}, Audit: log,
		Authenticator: authn.Tokens(map[string]authn.User{"a": authn.System("admin"), "q": {Name: "quiet"}}),
	}
	for _, f := range change {
		f(&config)
	}
	s, err := apiserver.New(st, config)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, run := range []func(context.Context) error{s.Run, log.Run} {
		wg.Go(func() { require.NoError(t, run(ctx)) })
	}
	use(s)
	cancel()
	wg.Wait()
	require.NoError(t, st.Close())
	require.Zero(t, log.Dropped())
	var events []audit.Event
	for line := range strings.Lines(out.out.String()) {
		var e audit.Event
		require.NoError(t, json.Unmarshal([]byte(line), &e), line)
		events = append(events, e)
	}
	return events
}

func send(s http.Handler, token, method, path, body string) {
	r := httptest.NewRequest(method, "http://api"+path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	if token == "a" && (method == "DELETE" || path == "/transaction") {
		r.Header.Set("Impersonate-User", "jane")
	}
	s.ServeHTTP(httptest.NewRecorder(), r)
}

func TestEvents(t *testing.T) {
	p, err := audit.ReadPolicy([]byte(policy))
	require.NoError(t, err)
	const maps, secrets = "/api/v1/namespaces/default/configmaps", "/api/v1/namespaces/default/secrets"
	events := served(t, audit.Config{Policy: p}, func(s *apiserver.Server) {
		send(s, "a", "POST", maps, `{"metadata":{"name":"m"},"data":{"k":"v"}}`)
		send(s, "a", "PATCH", maps+"/m", `{"data":{"k":"w"}}`)
		send(s, "a", "POST", secrets, `{"metadata":{"name":"s"},"stringData":{"k":"hidden"}}`)
		send(s, "a", "GET", secrets, "")
		send(s, "q", "GET", maps, "")
		send(s, "a", "GET", maps, "")
		send(s, "a", "DELETE", maps+"/m", "")
		send(s, "a", "GET", maps+"/m", "")
		send(s, "bad", "GET", maps+"/m", "")
		send(s, "a", "GET", "/version", "")
		send(s, "a", "GET", "/healthz", "")
		send(s, "a", "POST", "/transaction", `{"requests":[{"method":"POST","path":"`+maps+`","body":{"metadata":{"name":"t"}}},{"method":"DELETE","path":"`+secrets+`/s"}]}`)
		send(s, "a", "POST", "/transaction", `{"requests":[{"method":"POST","path":"`+maps+`","body":{"metadata":{"name":"u"}}},{"method":"DELETE","path":"`+secrets+`/s"}]}`)
	})
	var got []string
	for _, e := range events {
		require.Equal(t, "audit.k8s.io/v1", e.APIVersion)
		require.NotEmpty(t, e.AuditID)
		require.False(t, e.StageTimestamp.Before(&e.RequestReceivedTimestamp))
		who := e.User.Username
		if e.ImpersonatedUser != nil {
			who += " as " + e.ImpersonatedUser.Username
		}
		what := e.RequestURI
		if e.ObjectRef != nil {
			what = e.ObjectRef.Resource + "/" + e.ObjectRef.Name
		}
		got = append(got, fmt.Sprintf("%s %s %s %s %s %d sent=%t answered=%t", e.Level, e.Stage, who, e.Verb, what, e.ResponseStatus.Code, e.RequestObject != nil, e.ResponseObject != nil))
		require.NotContains(t, string(e.RequestObject)+string(e.ResponseObject), "hidden")
		require.NotContains(t, string(e.RequestObject)+string(e.ResponseObject), "managedFields")
	}
	require.Equal(t, []string{
		"RequestResponse ResponseComplete system:admin create configmaps/m 201 sent=true answered=true",
		"RequestResponse ResponseComplete system:admin patch configmaps/m 200 sent=true answered=true",
		"Metadata ResponseComplete system:admin create secrets/s 201 sent=false answered=false",
		"Metadata ResponseComplete system:admin list secrets/ 200 sent=false answered=false",
		"RequestResponse ResponseComplete system:admin list configmaps/ 200 sent=false answered=true",
		"Request ResponseComplete system:admin as jane delete configmaps/m 200 sent=false answered=false",
		"Request ResponseComplete system:admin get configmaps/m 404 sent=false answered=false",
		"Request ResponseComplete  get configmaps/m 401 sent=false answered=false",
		"Metadata ResponseComplete system:admin get /version 200 sent=false answered=false",
		"RequestResponse ResponseComplete system:admin as jane create configmaps/t 201 sent=true answered=true",
		"Metadata ResponseComplete system:admin as jane delete secrets/s 200 sent=false answered=false",
		"Metadata ResponseComplete system:admin as jane delete secrets/s 404 sent=false answered=false",
		"RequestResponse ResponseComplete system:admin as jane create configmaps/u 404 sent=true answered=true", // what was refused is the whole
	}, got)
	require.JSONEq(t, `{"data":{"k":"w"}}`, string(events[1].RequestObject))
	require.Contains(t, string(events[4].ResponseObject), `"kind":"ConfigMapList"`)
	require.Equal(t, "Authentication failed, attempted: bearer", events[7].ResponseStatus.Message)
}

// TestInProcess: a controller's requests are somebody's too.
func TestInProcess(t *testing.T) {
	const create, get, watch, list, gone, http = "system:robot create /api/v1/namespaces/default/configmaps 200", "system:robot get /api/v1/namespaces/default/configmaps/m 200",
		"system:robot watch /api/v1/namespaces/default/configmaps 200", "system:robot list /api/v1/configmaps 200",
		"system:robot delete /api/v1/namespaces/default/configmaps/other 404", "system:admin delete /api/v1/namespaces/default/configmaps/m 200"
	for _, tt := range []struct {
		cfg  audit.Config
		want []string
	}{
		{audit.Config{}, []string{http}},
		{audit.Config{InProcess: true}, []string{create, gone, http}},
		{audit.Config{InProcess: true, Reads: true}, []string{create, get, watch, list, gone, http}},
	} {
		events := served(t, tt.cfg, func(s *apiserver.Server) {
			c := s.Client(authn.System("robot"))
			maps := client.For(c, kind.ConfigMap)
			m := kind.ConfigMap.New()
			m.Namespace, m.Name = "default", "m"
			_, err := maps.Create(t.Context(), m)
			require.NoError(t, err)
			_, err = maps.Get(t.Context(), "default", "m")
			require.NoError(t, err)
			w, err := maps.Watch(t.Context(), client.InNamespace("default"))
			require.NoError(t, err)
			require.NoError(t, w.Close())
			view, err := client.Open(t.Context(), c, &client.Request{Verb: client.List, Kind: kind.ConfigMap.Kind()})
			require.NoError(t, err)
			require.NoError(t, view.Watcher.Close())
			require.Error(t, maps.Delete(t.Context(), "default", "other"))
			send(s, "a", "DELETE", "/api/v1/namespaces/default/configmaps/m", "")
		})
		var got []string
		for _, e := range events {
			got = append(got, fmt.Sprint(e.User.Username, " ", e.Verb, " ", e.RequestURI, " ", e.ResponseStatus.Code))
		}
		require.Equal(t, tt.want, got, "what comes over HTTP is recorded once")
	}
	_, err := audit.New(audit.Config{Writer: &lines{}, Reads: true})
	require.ErrorContains(t, err, "set InProcess too")
}

func TestRequestsWaitForASlowWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		written := 0
		log, err := audit.New(audit.Config{Queue: 2, Writer: audit.Func(func([]byte) error {
			time.Sleep(time.Second)
			written++
			return nil
		})})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			defer cancel()
			for range 20 {
				log.Begin(audit.Request{}).Done(200, false)
			}
		}()
		require.NoError(t, log.Run(ctx))
		require.Equal(t, 20, written)
	})
}

func TestOnlyOneRequestWaitsForAWriterThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, err := audit.New(audit.Config{Queue: 2, Writer: audit.Func(func([]byte) error { return errors.New("full") })})
		require.NoError(t, err)
		began := time.Now()
		for range 5 {
			log.Begin(audit.Request{}).Done(200, false)
		}
		require.Equal(t, 5*time.Second, time.Since(began))
		require.EqualValues(t, 3, log.Dropped())
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.NoError(t, log.Run(ctx))
		require.EqualValues(t, 5, log.Dropped(), "the writer fails")
		require.Error(t, log.Run(ctx))
	})
}
