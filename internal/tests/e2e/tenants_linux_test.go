package e2e_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	authenticationv1 "k8s.io/api/authentication/v1"

	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// hostileNames are the tenants. Each has a user with that token, which may edit the namespace of that name.
func hostileNames() []string { return []string{"large", "tiny", "complex", "bodies"} }

// hostileTenants are the load of TestHostileTenants.
type hostileTenants struct {
	t        *testing.T
	plane    *limitedPlane
	bodies   []worstBody
	accounts []string // tokens of ServiceAccounts in the namespace large

	mu       sync.Mutex
	outcomes map[string]int // by activity and status, such as "store large 507"; status 0 is a broken connection
}

func newHostileTenants(t *testing.T, p *limitedPlane) *hostileTenants {
	const rbac = "/apis/rbac.authorization.k8s.io/v1"
	h := &hostileTenants{t: t, plane: p, bodies: worstBodies(t), outcomes: map[string]int{}}
	p.must(t, http.MethodPost, strings.TrimSuffix(heartbeat, "/administrator"), `{"metadata":{"name":"administrator"}}`)
	p.must(t, http.MethodPost, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", `{"metadata":{"name":"blobs.example.com"},"spec":{
		"group":"example.com","scope":"Namespaced","names":{"kind":"Blob","plural":"blobs"},"versions":[{"name":"v1","served":true,"storage":true,
		"schema":{"openAPIV3Schema":{"type":"object","x-kubernetes-preserve-unknown-fields":true}}}]}}`)
	p.must(t, http.MethodPost, rbac+"/clusterroles", `{"metadata":{"name":"blobs"},
		"rules":[{"apiGroups":["example.com"],"resources":["blobs"],"verbs":["*"]}]}`)
	for _, name := range hostileNames() {
		p.must(t, http.MethodPost, "/api/v1/namespaces", fmt.Sprintf(`{"metadata":{"name":%q}}`, name))
		for _, role := range []string{"edit", "blobs"} {
			p.must(t, http.MethodPost, rbac+"/namespaces/"+name+"/rolebindings", fmt.Sprintf(`{"metadata":{"name":%q},
				"roleRef":{"kind":"ClusterRole","name":%[1]q},
				"subjects":[{"kind":"User","name":%q},{"kind":"Group","name":"system:serviceaccounts:%[2]s"}]}`, role, name))
		}
		p.eventually(t, p.caller(t, name, true), http.MethodGet, "/apis/example.com/v1/namespaces/"+name+"/blobs", "")
	}
	const accounts = "/api/v1/namespaces/large/serviceaccounts"
	tenant := p.caller(t, "large", true)
	for i := range 10 {
		p.eventually(t, tenant, http.MethodPost, accounts, fmt.Sprintf(`{"metadata":{"name":"a%d"}}`, i))
		var request authenticationv1.TokenRequest
		issued := p.eventually(t, tenant, http.MethodPost, fmt.Sprintf("%s/a%d/token", accounts, i), `{"spec":{}}`)
		require.NoError(t, json.Unmarshal([]byte(issued), &request))
		h.accounts = append(h.accounts, request.Status.Token)
	}
	sender := p.caller(t, "bodies", true)
	for _, b := range h.bodies { // among 50 at a time, most get 429
		code := h.do(t.Context(), sender, "body alone", b.method, b.path, b.contentType, b.body)
		if b.decoded {
			require.Equal(t, http.StatusUnprocessableEntity, code, b.name)
		} else {
			require.Contains(t, []int{http.StatusBadRequest, http.StatusRequestEntityTooLarge}, code, b.name)
		}
	}
	return h
}

// fill starts the tenants that fill the store and churn it, until ctx is canceled.
func (h *hostileTenants) fill(ctx context.Context, running *sync.WaitGroup) {
	noise := make([]byte, 700<<10)
	_, _ = rand.Read(noise)
	large, items := base64.StdEncoding.EncodeToString(noise), strings.Repeat(`{"a":{}},`, 10_000)
	for i := range 2 {
		running.Go(func() {
			h.store(ctx, "large", "/api/v1/namespaces/large/configmaps", i, `"data":{"a":"%d`+large+`"}`)
		})
	}
	for i := range 4 {
		running.Go(func() { h.store(ctx, "tiny", "/api/v1/namespaces/tiny/configmaps", i, `"data":{"a":"%d"}`) })
	}
	running.Go(func() { // 90 KB to store, and megabytes as Go maps
		h.store(ctx, "complex", "/apis/example.com/v1/namespaces/complex/blobs", 0, `"apiVersion":"example.com/v1","kind":"Blob","spec":[`+items+`%d]`)
	})
}

// attack starts the other activities, which last until ctx is canceled.
func (h *hostileTenants) attack(ctx context.Context, running *sync.WaitGroup) {
	senders := []*caller{h.plane.caller(h.t, "bodies", true), h.plane.caller(h.t, "bodies", false)}
	for i := range 50 {
		running.Go(func() {
			for n := i; ctx.Err() == nil; n++ {
				b := h.bodies[n%len(h.bodies)]
				if h.do(ctx, senders[i%2], "body", b.method, b.path, b.contentType, b.body) == http.StatusTooManyRequests {
					rungroup.Sleep(ctx, time.Second)
				}
			}
		})
	}

	const largeMaps, tinyMaps = "/api/v1/namespaces/large/configmaps", "/api/v1/namespaces/tiny/configmaps"
	gzipped := http.Header{"Accept-Encoding": {"gzip"}}
	socket := http.Header{
		"Connection": {"Upgrade"}, "Upgrade": {"websocket"}, "Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {"AAAAAAAAAAAAAAAAAAAAAA=="},
	}
	for _, f := range []flood{
		{"watch of ServiceAccounts", h.accounts, true, largeMaps + "?watch=true", gzipped, 800},
		{"watch over HTTP/1", []string{"large"}, false, largeMaps + "?watch=true", nil, 300},
		{"watch over WebSocket", []string{"tiny"}, false, tinyMaps + "?watch=true", socket, 300},
		{"watch over HTTP/2", []string{"complex"}, true, "/apis/example.com/v1/namespaces/complex/blobs?watch=true", nil, 800},
		{"list", h.accounts, true, largeMaps, nil, 50},
	} {
		running.Go(func() { h.leaveUnread(ctx, f) })
	}
	running.Go(func() { h.stall(ctx) })
}

// store creates objects, and replaces them with new versions. Whenever the store is full, it deletes its oldest one.
func (h *hostileTenants) store(ctx context.Context, tenant, path string, writer int, format string) {
	c := h.plane.caller(h.t, tenant, true)
	name := func(i int) string { return fmt.Sprintf("stored-%d-%d", writer, i) }
	oldest, next := 0, 0
	for version := 0; ctx.Err() == nil; version++ {
		content := fmt.Sprintf(format, version)
		code := h.do(ctx, c, "store "+tenant, http.MethodPost, path, "", fmt.Sprintf(`{"metadata":{"name":%q},%s}`, name(next), content))
		switch {
		case code == http.StatusCreated || code == http.StatusConflict: // an earlier attempt may have lost its response
			next++
		case code == http.StatusInsufficientStorage && next-oldest > 3:
			if code := h.do(ctx, c, "delete "+tenant, http.MethodDelete, path+"/"+name(oldest), "", ""); code/100 == 2 || code == http.StatusNotFound {
				oldest++
			}
		default:
			rungroup.Sleep(ctx, 100*time.Millisecond)
		}
		if version%4 == 3 && next > oldest {
			h.do(ctx, c, "update "+tenant, http.MethodPatch, path+"/"+name(oldest), "application/merge-patch+json", "{"+content+"}")
		}
	}
}

type worstBody struct {
	decoded                               bool // it is within the limits on one request, and invalid
	name, method, path, contentType, body string
}

// worstBodies take far more memory to decode than to send.
func worstBodies(t *testing.T) []worstBody {
	const pods, post = "/api/v1/namespaces/bodies/pods", http.MethodPost
	pod := func(item string, count int) string {
		return `{"metadata":{"name":"a"},"spec":{"containers":[` + strings.Repeat(item+",", count) + item + `]}}`
	}
	emptyContainers := []byte(strings.Repeat("\x12\x00", 1_400_000))
	encoded, err := protoenvelope.Wrap("v1", "Pod", protowire.AppendBytes(protowire.AppendTag(nil, 2, protowire.BytesType), emptyContainers))
	require.NoError(t, err)
	var keys strings.Builder
	for i := range 25_000 {
		fmt.Fprintf(&keys, "  k%d: v\n", i)
	}
	return []worstBody{
		{false, "numbers", post, pods, "application/json", pod("0", 1_500_000)},
		{false, "nulls", post, pods, "application/json", pod("null", 600_000)},
		{false, "YAML", post, pods, "application/yaml", "spec:\n containers:\n" + strings.Repeat(" - a:\n", 500_000)},
		{false, "protobuf", post, pods, "application/vnd.kubernetes.protobuf", string(encoded)},
		{false, "apply", http.MethodPatch, pods + "/a?fieldManager=m", "application/apply-patch+yaml", pod("null", 600_000)},
		{false, "review", post, "/apis/authentication.k8s.io/v1/selfsubjectreviews", "application/json",
			`{"metadata":{"managedFields":[` + strings.Repeat("0,", 1_500_000) + `0]}}`},
		{true, "containers", post, pods, "application/json", pod("{}", 10_000)},
		{true, "keys", post, "/api/v1/namespaces/bodies/configmaps", "application/yaml", "metadata:\n  name: A\ndata:\n" + keys.String()},
	}
}

// flood is many requests whose responses are not read.
type flood struct {
	name   string
	tokens []string
	http2  bool
	path   string
	header http.Header
	count  int
}

// leaveUnread sends a flood, holds it for a while and starts again.
func (h *hostileTenants) leaveUnread(ctx context.Context, f flood) {
	base := h.plane.caller(h.t, "", f.http2)
	for ctx.Err() == nil {
		round, end := context.WithTimeout(ctx, 20*time.Second)
		var open sync.WaitGroup
		for i := 0; i < f.count && rungroup.Sleep(round, 5*time.Millisecond); i++ {
			c := &caller{url: base.url, token: f.tokens[i%len(f.tokens)], transport: base.transport}
			open.Go(func() {
				resp, err := c.send(round, http.MethodGet, f.path, f.header, "")
				if err != nil {
					h.count(round, f.name, 0)
					return
				}
				defer resp.Body.Close()
				if h.count(round, f.name, resp.StatusCode); resp.StatusCode < 300 {
					<-round.Done()
				}
			})
		}
		<-round.Done()
		end()
		open.Wait()
	}
}

// stall opens connections without credentials. Most send nothing, and the others never finish their headers.
func (h *hostileTenants) stall(ctx context.Context) {
	var headers strings.Builder
	for i := range 20_000 {
		fmt.Fprintf(&headers, "%x: a\r\n", i)
	}
	var open sync.WaitGroup
	defer open.Wait()
	for i := 0; rungroup.Sleep(ctx, 20*time.Millisecond); i++ {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(h.plane.url, "https://"))
		if err != nil {
			continue
		}
		open.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			if i%5 == 0 {
				secure := tls.Client(conn, &tls.Config{RootCAs: h.plane.roots, ServerName: "127.0.0.1"})
				_, _ = io.WriteString(secure, "GET /api HTTP/1.1\r\n"+headers.String())
			}
			_, _ = io.Copy(io.Discard, conn)
			h.count(ctx, "stalled connection", 0)
		})
	}
}

// do sends a request, reads its response and returns its status.
func (h *hostileTenants) do(ctx context.Context, c *caller, activity, method, path, contentType, body string) (code int) {
	var header http.Header
	if contentType != "" {
		header = http.Header{"Content-Type": {contentType}}
	}
	if resp, err := c.send(ctx, method, path, header, body); err == nil {
		_, _ = io.Copy(io.Discard, resp.Body)
		_ = resp.Body.Close()
		code = resp.StatusCode
	}
	h.count(ctx, activity, code)
	return code
}

func (h *hostileTenants) count(ctx context.Context, activity string, code int) {
	if ctx.Err() != nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	status := strconv.Itoa(code)
	if code == http.StatusBadRequest || code == http.StatusRequestEntityTooLarge {
		status = "rejected"
	}
	h.outcomes[activity+" "+status]++
}

// missing returns the outcomes that have yet to happen for the test to mean something.
func (h *hostileTenants) missing() []string {
	want := []string{
		"store large 201", "store tiny 201", "store complex 201", "store large 507", "delete large 200", "update large 200",
		"body rejected", "body 429",
		"watch of ServiceAccounts 200", "watch over HTTP/1 200", "watch over WebSocket 101", "watch over HTTP/2 200",
		"watch of ServiceAccounts 429", "watch over HTTP/1 429", "watch over WebSocket 429", "watch over HTTP/2 429",
		"list 200", "stalled connection 0",
	}
	return slices.DeleteFunc(want, h.happened)
}

func (h *hostileTenants) happened(outcome string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.outcomes[outcome] > 0
}

func (h *hostileTenants) String() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var all []string
	for _, outcome := range slices.Sorted(maps.Keys(h.outcomes)) {
		all = append(all, fmt.Sprintf("%s: %d", outcome, h.outcomes[outcome]))
	}
	return strings.Join(all, ", ")
}
