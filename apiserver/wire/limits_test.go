package wire_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/wire"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

const (
	typeJSON     = "Content-Type: application/json"
	typeYAML     = "Content-Type: application/yaml"
	typeProtobuf = "Content-Type: application/vnd.kubernetes.protobuf"
)

// TestBodiesThatAreMoreThanTheySeem sends small bodies that a decoder would make gigabytes or hours of work from.
func TestBodiesThatAreMoreThanTheySeem(t *testing.T) {
	p := &corev1.Pod{}
	p.Spec.Containers = make([]corev1.Container, 40_000)
	containers, err := kind.Pod.Kind().EncodeProtobuf(p)
	require.NoError(t, err)
	notText := kind.ClusterRole.New()
	notText.Name = "\xff\xfe"
	badName, err := kind.ClusterRole.Kind().EncodeProtobuf(notText)
	require.NoError(t, err)
	const maps, podsPath = "/api/v1/namespaces/a/configmaps", "/api/v1/namespaces/a/pods"
	for _, tt := range []struct{ name, path, contentType, body, text string }{
		{"many objects in JSON", podsPath, typeJSON, `{"spec":{"containers":[` + strings.Repeat("{},", 40_000) + `{}]}}`, "objects and lists"},
		{"many objects in YAML", podsPath, typeYAML, `{spec: {containers: [` + strings.Repeat("{},", 40_000) + `{}]}}`, "objects and lists"},
		{"many objects in protobuf", podsPath, typeProtobuf, string(containers), "objects and lists"},
		{"aliases of a long string", maps, typeYAML, `x: &a "` + strings.Repeat("s", 20_000) + "\"\ny: [" + strings.Repeat("*a,", 20_000) + "]\n", "aliases"},
		{"aliases of aliases", maps, typeYAML, "a: &a [x]\nb: &b [*a,*a,*a,*a]\n" + aliases(12), "aliases"},
		{"alias of itself", maps, typeYAML, "a: &a [*a]\n", ""},
		{"two documents", maps, typeYAML, "metadata: {name: a}\n---\nmetadata: {name: b}\n", "more than one document"},
		{"JSON that is no text", maps, typeJSON, "{\"data\":{\"a\":\"\xff\xfe\"}}", "UTF-8"},
		{"YAML that is no text", maps, typeYAML, "data: {a: \"\xff\xfe\"}", "UTF-8"},
		{"a name in protobuf that is no text", "/apis/rbac.authorization.k8s.io/v1/clusterroles", typeProtobuf, string(badName), "UTF-8"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := &fake{}
			w := ask(handler(t, f), "POST", tt.path, tt.body, tt.contentType)
			require.Equal(t, http.StatusBadRequest, w.Code, "%.500s", w.Body)
			require.Contains(t, w.Body.String(), tt.text)
			require.Nil(t, f.request(), "it went no further")
		})
	}
}

func aliases(levels int) string {
	var b strings.Builder
	for i := range levels {
		fmt.Fprintf(&b, "%c: &%c [*%c,*%c,*%c,*%c]\n", 'c'+i, 'c'+i, 'b'+i, 'b'+i, 'b'+i, 'b'+i)
	}
	return b.String()
}

// TestOrdinaryAliasesAndSeparatorsWork is the other side: what YAML files of people have.
func TestOrdinaryAliasesAndSeparatorsWork(t *testing.T) {
	for _, body := range []string{
		"---\nkind: ConfigMap\napiVersion: v1\nmetadata: &m {name: a}\nmore: *m\n",
		"kind: ConfigMap\napiVersion: v1\nmetadata: {name: a}\n---\n",
		"kind: ConfigMap\napiVersion: v1\nmetadata: {name: a}\ndata:\n  sh: |\n    a && b; ls *\n    ---\n",
	} {
		f := &fake{}
		w := ask(handler(t, f), "POST", "/api/v1/namespaces/a/configmaps", body, typeYAML)
		require.Equal(t, http.StatusCreated, w.Code, "%s%s", body, w.Body)
		require.Equal(t, "a", f.request().Object.GetName())
	}
}

// TestTheForbiddenAreNotRead sends a body that must not be looked at, because its sender may not write.
func TestTheForbiddenAreNotRead(t *testing.T) {
	nobody := func(c *wire.Config) {
		c.Authenticator = authn.Func(func(*http.Request) (authn.User, bool, error) { return authn.User{Name: "joe"}, true, nil })
		c.Authorizer = authz.Func(func(context.Context, authz.Attributes) (authz.Decision, error) { return authz.Decision{}, nil })
	}
	for _, method := range []string{"POST", "PUT", "PATCH", "DELETE"} {
		path := "/api/v1/namespaces/a/configmaps"
		if method != "POST" {
			path += "/x"
		}
		body := &counting{}
		r, err := http.NewRequestWithContext(t.Context(), method, "http://api"+path, body)
		require.NoError(t, err)
		r.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		handler(t, &fake{}, nobody).ServeHTTP(w, r)
		require.Equal(t, http.StatusForbidden, w.Code, "%s: %s", method, w.Body)
		require.Zero(t, body.read, method)
	}
}

type counting struct{ read int }

func (c *counting) Read([]byte) (int, error) { c.read++; return 0, io.EOF }

func TestAnswersToHugeMistakesAreSmall(t *testing.T) {
	f := &fake{do: func(context.Context, *client.Request) (*client.Response, error) {
		e := apierrors.NewBadRequest(strings.Repeat("m", 1<<20))
		e.ErrStatus.Details = &metav1.StatusDetails{Name: strings.Repeat("n", 1<<20)}
		for range 10_000 {
			e.ErrStatus.Details.Causes = append(e.ErrStatus.Details.Causes, metav1.StatusCause{Message: strings.Repeat("c", 5000)})
		}
		return nil, e
	}}
	w := ask(handler(t, f), "GET", "/api/v1/namespaces/a/configmaps/x", "")
	require.Equal(t, http.StatusBadRequest, w.Code)
	require.Less(t, w.Body.Len(), 256<<10)
	var status metav1.Status
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &status))
	require.Contains(t, status.Message, "shortened")

	var fields strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&fields, `,"unknown%d":1`, i)
	}
	w = ask(handler(t, &fake{}), "POST", "/api/v1/namespaces/a/configmaps", `{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"a"}`+fields.String()+"}", typeJSON)
	require.Equal(t, http.StatusCreated, w.Code)
	require.LessOrEqual(t, len(w.Header().Values("Warning")), 33)
	require.Contains(t, w.Header().Values("Warning")[32], "more warnings")
}

func TestSelectorsAreBounded(t *testing.T) {
	for _, query := range []string{
		"labelSelector=%00", // the parser ends there: it would select everything
		"labelSelector=a%3Db%00,c%3Dd",
		"labelSelector=" + strings.Repeat("!a,", 1000) + "!a",
		"fieldSelector=" + strings.Repeat("metadata.name%3Da,", 1000) + "metadata.name%3Da",
	} {
		f := &fake{}
		for _, method := range []string{"GET", "DELETE"} {
			w := ask(handler(t, f), method, "/api/v1/namespaces/a/configmaps?"+query, "")
			require.Equal(t, http.StatusBadRequest, w.Code, "%.80s", query)
			require.Nil(t, f.request())
		}
	}
}

// deadlines is a connection's answer that notes read deadlines.
type deadlines struct {
	*httptest.ResponseRecorder
	set []time.Time
}

func (d *deadlines) SetReadDeadline(t time.Time) error {
	d.set = append(d.set, t)
	return nil
}

// TestSlowBodies: a body has a time in which it must come, from before anything is known about its sender, until it is there.
func TestSlowBodies(t *testing.T) {
	r := httptest.NewRequest("POST", "http://api/api/v1/namespaces/a/configmaps", strings.NewReader(`{"metadata":{"name":"a"}}`))
	w := &deadlines{ResponseRecorder: httptest.NewRecorder()}
	handler(t, &fake{}).ServeHTTP(w, r)
	require.Equal(t, http.StatusCreated, w.Code, w.Body)
	require.Len(t, w.set, 2)
	require.False(t, w.set[0].IsZero())
	require.True(t, w.set[1].IsZero(), "the connection may serve more requests")

	r = httptest.NewRequest("POST", "http://api/api/v1/namespaces/a/configmaps", iotest.ErrReader(os.ErrDeadlineExceeded))
	w = &deadlines{ResponseRecorder: httptest.NewRecorder()}
	handler(t, &fake{}).ServeHTTP(w, r)
	require.Equal(t, http.StatusRequestTimeout, w.Code, w.Body)
	require.Len(t, w.set, 1, "what is left of the body must not be waited for")
}

// TestOtherBodiesThatAreMoreThanTheySeem does so with patches and with options of deletions.
func TestOtherBodiesThatAreMoreThanTheySeem(t *testing.T) {
	many := "[" + strings.Repeat("{},", 40_000) + "{}]"
	const patches = "application/strategic-merge-patch+json application/merge-patch+json application/json-patch+json"
	for _, tt := range []struct {
		name, method, contentTypes, body, text string
		code                                   int
	}{
		{"many objects", "PATCH", patches, `{"a":` + many + `}`, "objects and lists", 400},
		{"no text", "PATCH", patches, "{\"a\":\"\xff\xfe\"}", "UTF-8", 400},
		{"compressed", "PATCH", patches, "\x1f\x8b\x08", "identity", 415},
		{"aliases", "PATCH", "application/apply-patch+yaml", "a: &a [x]\nb: &b [*a,*a,*a,*a]\n" + aliases(12), "aliases", 400},
		{"two documents", "PATCH", "application/apply-patch+yaml", "a: b\n---\nc: d\n", "more than one document", 400},
		{"many objects", "DELETE", "application/json application/yaml", `{"preconditions":` + many + `}`, "objects and lists", 400},
		{"aliases", "DELETE", "application/yaml", "a: &a [x]\nb: &b [*a,*a,*a,*a]\n" + aliases(12), "aliases", 400},
		{"rubbish", "DELETE", "application/vnd.kubernetes.protobuf", "k8s\x00\xff\xff\xff", "delete options", 400},
		{"another encoding", "DELETE", "application/cbor", "\xa0", "accepted media types", 415},
	} {
		for _, contentType := range strings.Fields(tt.contentTypes) {
			t.Run(tt.method+" "+tt.name+" "+contentType, func(t *testing.T) {
				f := &fake{}
				headers := []string{"Content-Type: " + contentType}
				if tt.name == "compressed" {
					headers = append(headers, "Content-Encoding: gzip")
				}
				w := ask(handler(t, f), tt.method, "/api/v1/namespaces/a/configmaps/x?fieldManager=m", tt.body, headers...)
				require.Equal(t, tt.code, w.Code, "%.500s", w.Body)
				require.Contains(t, w.Body.String(), tt.text)
				require.Nil(t, f.request(), "it went no further")
			})
		}
	}
}

// TestStrangersAreNotWaitedFor: who shows no credentials holds a connection no longer than it takes to answer; who has some is not hurried by what
// the connection was used for before.
func TestStrangersAreNotWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := handler(t, &fake{do: func(context.Context, *client.Request) (*client.Response, error) {
			time.Sleep(30 * time.Second)
			return &client.Response{Object: pod("x", "p")}, nil
		}}, func(c *wire.Config) {
			c.Authenticator = authn.Func(func(r *http.Request) (authn.User, bool, error) {
				return admin, r.Header.Get("Authorization") != "", nil
			})
		})
		l := memnet.Listen("api")
		server := &http.Server{Handler: h}
		served := make(chan error, 1)
		go func() { served <- server.Serve(l) }()
		dial := func(request string) net.Conn {
			c, err := l.Dial(t.Context())
			require.NoError(t, err)
			_, err = io.WriteString(c, request)
			require.NoError(t, err)
			return c
		}
		for _, request := range []string{
			"POST /api/v1/namespaces/x/pods HTTP/1.1\r\nHost: api\r\nContent-Length: 10\r\n\r\n",
			"POST /api//v1 HTTP/1.1\r\nHost: api\r\nAuthorization: Bearer a\r\nContent-Length: 10\r\n\r\n",
			"GET /version HTTP/1.1\r\nHost: api\r\nContent-Length: 10\r\n\r\n",
		} {
			begun := time.Now()
			_, err := io.Copy(io.Discard, dial(request))
			require.NoError(t, err)
			require.Equal(t, 10*time.Second, time.Since(begun), request)
		}

		c := dial("GET /version HTTP/1.1\r\nHost: api\r\n\r\n")
		in := bufio.NewReader(c)
		for _, next := range []string{"GET /api/v1/namespaces/x/pods/p HTTP/1.1\r\nHost: api\r\nAuthorization: Bearer a\r\n\r\n", ""} {
			resp, err := http.ReadResponse(in, nil)
			require.NoError(t, err)
			_, err = io.Copy(io.Discard, resp.Body)
			require.NoError(t, err)
			require.Equal(t, http.StatusOK, resp.StatusCode)
			_, err = io.WriteString(c, next)
			require.NoError(t, err)
		}
		require.NoError(t, server.Close())
		require.ErrorIs(t, <-served, http.ErrServerClosed)
	})
}

// drip is a body that takes its time.
type drip struct{ io.Reader }

func (d drip) Read(p []byte) (int, error) {
	time.Sleep(10 * time.Second)
	return d.Reader.Read(p)
}

// TestSlowBodiesKeepNobodyOut has one user send hundreds of slow bodies, all of which are served in the end, and another one who wants an answer.
func TestSlowBodiesKeepNobodyOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := handler(t, &fake{}, func(c *wire.Config) {
			c.Gate = flow.New(flow.Config{Seats: 8})
			c.Authenticator = authn.Func(func(r *http.Request) (authn.User, bool, error) {
				return authn.Authenticated(authn.User{Name: r.Header.Get("Authorization")}), true, nil
			})
		})
		send := func(user, method, path, body string) int {
			r := httptest.NewRequest(method, "http://api"+path, drip{strings.NewReader(body)})
			r.ContentLength = int64(len(body))
			r.Header.Set("Authorization", user)
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			return w.Code
		}
		var wg sync.WaitGroup
		for i := range 100 {
			wg.Go(func() {
				path, body := "/api/v1/namespaces/a/configmaps", `{"metadata":{"name":"a"}}`
				if i%2 == 0 {
					path, body = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", `{"spec":{"nonResourceAttributes":{"path":"/","verb":"get"}}}`
				}
				if code := send("joe", http.MethodPost, path, body); code != http.StatusCreated && code != http.StatusTooManyRequests {
					t.Error(path, code)
				}
			})
		}
		synctest.Wait()
		begun := time.Now()
		require.Equal(t, http.StatusOK, send("ann", http.MethodGet, "/api/v1/namespaces/a/configmaps/a", ""))
		require.LessOrEqual(t, time.Since(begun), time.Second)
		wg.Wait()
	})
}

// TestNodesAreNotAWayAround: a node agent executes commands for who is passed on to it, also when a GET asks for that.
func TestNodesAreNotAWayAround(t *testing.T) {
	nodes, err := kind.NewSet(kind.Node.With(kind.Strategy{Subresources: []string{"proxy"}}).Kind())
	require.NoError(t, err)
	h := handler(t, &fake{}, func(c *wire.Config) {
		c.Kinds = nodes
		c.Authorizer = authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			return authz.Decision{Allowed: a.Verb == "get" && a.Subresource == "proxy"}, nil
		})
	})
	const exec = "/api/v1/nodes/n1/proxy/exec/x/p/c?command=id"
	require.Equal(t, http.StatusServiceUnavailable, ask(h, "GET", exec, "").Code, "it is allowed, and the test has no nodes")
	w := ask(h, "GET", exec, "", "Connection: Upgrade", "Upgrade: websocket")
	require.Equal(t, http.StatusForbidden, w.Code)
	require.Contains(t, w.Body.String(), `cannot create resource \"nodes/proxy\"`)
}

// TestListsOfThePastAreDear counts how many lists one user has under way at once: of what is, which all readers share, and of what was.
func TestListsOfThePastAreDear(t *testing.T) {
	underWay := func(query string) (now int) {
		var lists atomic.Int64
		synctest.Test(t, func(t *testing.T) {
			h := handler(t, &fake{do: func(ctx context.Context, _ *client.Request) (*client.Response, error) {
				lists.Add(1)
				<-ctx.Done()
				return nil, ctx.Err()
			}}, func(c *wire.Config) {
				c.Gate, c.Count = flow.New(flow.Config{}), func(*kind.Kind) int { return 12 }
				c.Authenticator = authn.Func(func(*http.Request) (authn.User, bool, error) {
					return authn.Authenticated(authn.User{Name: "joe"}), true, nil
				})
			})
			ctx, cancel := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			for range 600 {
				wg.Go(func() {
					h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "http://api/api/v1/configmaps?"+query, nil).WithContext(ctx))
				})
			}
			synctest.Wait()
			now = int(lists.Load())
			cancel()
			wg.Wait()
		})
		return now
	}
	now := underWay("")
	require.Greater(t, now, 100)
	require.LessOrEqual(t, underWay("resourceVersion=1&resourceVersionMatch=Exact"), now/8)
	require.LessOrEqual(t, underWay("continue=a"), now/8)
}

func TestResponsesNameFlowSchemaAndPriorityLevel(t *testing.T) {
	schemas, levels := flow.Schemas(), flow.Levels()
	for _, s := range schemas {
		s.UID = "schema-" + types.UID(s.Name)
	}
	for _, l := range levels {
		l.UID = "level-" + types.UID(l.Name)
	}
	gate := flow.New(flow.Config{})
	gate.Configure(schemas, levels)
	h := handler(t, &fake{}, func(c *wire.Config) {
		c.Gate = gate
		c.Authenticator = authn.Func(func(*http.Request) (authn.User, bool, error) {
			return authn.Authenticated(authn.User{Name: "joe"}), true, nil
		})
	})
	for _, path := range []string{"/version", "/api/v1/configmaps"} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://api"+path, nil))
		require.Equal(t, "schema-global-default", w.Header().Get("X-Kubernetes-PF-FlowSchema-UID"), path)
		require.Equal(t, "level-global-default", w.Header().Get("X-Kubernetes-PF-PriorityLevel-UID"), path)
	}
}
