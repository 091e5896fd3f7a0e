package membership

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/store"
)

var listed = []string{"a:1", "b:1", "c:1"}

func empty(host string) answer {
	return answer{listed: host + ":1", report: report{Instance: host, Servers: listed, Address: host + ":1", Name: host}}
}

func TestDecide(t *testing.T) {
	offered := &charter{CA: "ca"}
	founders := []store.Peer{{Name: "a", Addr: "a:1"}, {Name: "b", Addr: "b:1"}, {Name: "c", Addr: "c:1"}}
	for name, test := range map[string]struct {
		change func(a, b, c *answer) // a decides
		want   step
		wait   string
	}{
		"all are empty":        {change: func(_, _, _ *answer) {}, want: step{propose: founders}},
		"another is the first": {change: func(a, b, _ *answer) { *a, *b = *b, *a }, wait: "waiting for a:1 to found"},
		"one is unreachable":   {change: func(_, _, c *answer) { c.err = io.EOF }, wait: "waiting for c:1"},
		"one has data":         {change: func(_, _, c *answer) { c.HasData = true }, wait: "the cluster of c:1"},
		"one has no name yet":  {change: func(_, _, c *answer) { c.Name = "" }, wait: "c:1 to find itself"},
		"one has another list": {change: func(_, _, c *answer) { c.Servers = listed[1:] }, wait: "Servers differ"},
		"it is listed twice":   {change: func(a, _, c *answer) { c.report = a.report }, wait: "that is listed as a:1"},
		"one has its charter": {
			change: func(_, b, c *answer) { b.err, c.Charter, c.Cluster = io.EOF, offered, 7 }, want: step{adopt: offered},
		},
		"one serves":            {change: func(_, b, c *answer) { b.err, c.Cluster = io.EOF, 7 }, want: step{join: []string{"c:1"}}},
		"two clusters serve":    {change: func(_, b, c *answer) { b.Cluster, c.Cluster = 6, 7 }, wait: "serve different clusters"},
		"restored":              {change: func(a, _, _ *answer) { a.HasData = true }},
		"restored, but cut off": {change: func(a, b, _ *answer) { a.HasData, b.err = true, io.EOF }, wait: "waiting for b:1"},
		"restored beside a cluster": {
			change: func(a, b, _ *answer) { a.HasData, b.HasData, b.Cluster = true, true, 7 }, wait: "hold different clusters",
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b, c := empty("a"), empty("b"), empty("c")
			test.change(&a, &b, &c)
			got := decide(a.report, []answer{b, c})
			if test.wait != "" {
				require.ErrorContains(t, got.wait, test.wait)
				got.wait = nil
			}
			require.Equal(t, test.want, got)
		})
	}
}

func exchange(t *testing.T, r *Replica, asker report) (response report) {
	body, err := json.Marshal(asker)
	require.NoError(t, err)
	w := httptest.NewRecorder()
	r.ServeHTTP(w, httptest.NewRequest(http.MethodPost, ReportPath, bytes.NewReader(body)))
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &response))
	return response
}

func TestCharterOfAFormerProposer(t *testing.T) {
	r := NewReplica(ReplicaConfig{Servers: listed, Dir: t.TempDir(), Logger: zap.NewNop()}, nil, false)
	state := &State{Name: "b", Address: "b:1", Joining: true}
	offered := &charter{CA: "ca", Founders: []store.Peer{{Name: "a", Addr: "a:1"}, {Name: "b", Addr: "b:1"}, {Name: "c", Addr: "c:1"}}}
	exchange(t, r, empty("a").report)
	_, proposer := r.snapshot()

	// While the charter is on its way, its proposer returns with an empty disk.
	successor := empty("a").report
	successor.Instance, successor.Name = "a2", "a2"
	require.False(t, exchange(t, r, successor).HasData)
	wait, err := r.found(state, offered, proposer)
	require.NoError(t, err)
	require.Error(t, wait)
	require.False(t, exchange(t, r, successor).HasData)

	// If another founder offers it after that, the successor cannot have found all empty.
	_, proposer = r.snapshot()
	wait, err = r.found(state, offered, proposer)
	require.NoError(t, err)
	require.NoError(t, wait)
	response := exchange(t, r, successor)
	require.True(t, response.HasData)
	require.Nil(t, response.Charter, "it is no founder")
	require.Equal(t, offered, exchange(t, r, empty("c").report).Charter)
}

func TestNameAt(t *testing.T) {
	for address, want := range map[string]string{
		"API-0.api.default.svc:443": "api-0", "10.0.0.1:6443": "10-0-0-1", "[fd00::1]:6443": "fd00-1", "_:1": "member",
	} {
		name := NameAt(address)
		require.Regexp(t, "^"+want+"-[a-z2-7]{5}$", name)
		require.NoError(t, CheckName(name))
	}
}
