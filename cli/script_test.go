package cli_test

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client/https"
)

// exchange is the end of a request's URL, and the response.
type exchange struct{ request, response string }

const expired = `{"kind":"Status","apiVersion":"v1","status":"Failure","reason":"Expired","code":410}`

// scripted returns the user of a server that serves Things and follows a script. After the script, it forbids every request.
func scripted(t *testing.T, script ...exchange) user {
	const discovery = `{"items":[{"versions":[{"version":"v1","resources":[{"resource":"things","responseKind":{"kind":"Thing"}}]}]}]}`
	remaining := make(chan exchange, len(script))
	for _, e := range script {
		remaining <- e
	}
	close(remaining)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if !strings.Contains(r.URL.Path, "things") {
			fmt.Fprint(w, discovery)
			return
		}
		next, ok := <-remaining
		switch {
		case !ok:
			w.WriteHeader(http.StatusForbidden)
			next.response = `{"kind":"Status","code":403,"message":"the script has ended"}`
		case next.response == expired:
			w.WriteHeader(http.StatusGone)
		}
		assert.True(t, strings.HasSuffix(r.URL.String(), next.request), "got %s, want %s", r.URL, next.request)
		fmt.Fprint(w, next.response)
	}))
	t.Cleanup(server.Close)
	u := user{t, filepath.Join(t.TempDir(), "kubeconfig")}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	require.NoError(t, https.Kubeconfig{Server: server.URL, CAData: ca, Token: "x"}.Write(u.kubeconfig))
	return u
}

func thing(name, revision, status string) string {
	const format = `{"apiVersion":"v1","kind":"Thing","metadata":{"name":%q,"uid":%[1]q,"resourceVersion":%q,"generation":2},"status":{%s}}`
	return fmt.Sprintf(format, name, revision, status)
}

func page(revision, next string, things ...string) string {
	return fmt.Sprintf(`{"metadata":{"resourceVersion":%q,"continue":%q},"items":[%s]}`, revision, next, strings.Join(things, ","))
}

func event(typ, object string) string { return fmt.Sprintf(`{"type":%q,"object":%s}`, typ, object) }

func TestGetOutlastsExpiredRevisions(t *testing.T) {
	t.Parallel()
	a, b, c := thing("a", "1", ""), thing("b", "2", ""), thing("c", "3", "")
	p := scripted(t,
		exchange{"?limit=500", page("3", "next", a)},
		exchange{"?continue=next&limit=500", expired},
		exchange{"/things?", page("3", "", a, b, c)},
		exchange{"?resourceVersion=3&watch=true", event("MODIFIED", thing("a", "4", "")) + event("ERROR", expired)},
		exchange{"?limit=500", page("7", "next", thing("a", "4", ""), thing("b", "5", ""))},
		exchange{"?continue=next&limit=500", page("7", "", thing("d", "7", ""))},
	).run("get things -w -o jsonpath={.metadata.name}{.metadata.resourceVersion},")
	p.fails(t, 1, "the script has ended")
	require.Equal(t, "a1,b2,c3,a4,c3,b5,d7,", p.stdout.String(), "the second list has a deletion, a change and an addition")
}

func TestWaitFollowsChanges(t *testing.T) {
	t.Parallel()
	const (
		ready    = `"conditions":[{"type":"Ready","status":"True","observedGeneration":2}]`
		stale    = `"conditions":[{"type":"Ready","status":"True","observedGeneration":1}]`
		allStale = `"observedGeneration":1,"conditions":[{"type":"Ready","status":"True"}]`
		notReady = `"conditions":[{"type":"Ready","status":"False","message":"no disk"}]`
	)
	before, after := thing("a", "1", notReady), thing("a", "2", ready)
	for _, c := range []struct{ condition, events, failure string }{
		{"condition=ready", event("MODIFIED", after), ""},
		{`jsonpath={.status.conditions[?(@.type=="Ready")].status}=True`, event("MODIFIED", after), ""},
		{"condition=Ready", event("DELETED", after), ""},
		{"condition=Ready", event("DELETED", before), "it was deleted before it met the condition"},
		{"delete", event("DELETED", before), ""},
		{"delete", event("MODIFIED", after), "the script has ended"},
	} {
		p := scripted(t,
			exchange{"/things/a", before},
			exchange{"?fieldSelector=metadata.name%3Da&limit=500", page("1", "", before)},
			exchange{"resourceVersion=1&watch=true", c.events},
		).run("wait thing/a --timeout=-1s --for=%s", c.condition)
		if c.failure == "" {
			require.Equal(t, "thing/a condition met\n", p.succeeds(t))
		} else {
			p.fails(t, 1, c.failure)
		}
	}
	for status, want := range map[string]string{
		notReady: `the condition Ready is "False", not "True": no disk`,
		stale:    "the condition Ready is about generation 1, not 2",
		allStale: "the condition Ready is about generation 1, not 2",
	} {
		get := exchange{"/things/a", thing("a", "1", status)}
		scripted(t, get, get).run("wait thing/a --for=condition=Ready --timeout 0").fails(t, 1, want)
	}
	scripted(t, exchange{"/things/a", before}).do("wait thing/a --for=condition=Ready=false --timeout 0")
}
