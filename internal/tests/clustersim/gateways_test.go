package clustersim_test

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
)

const gatewayHost = "10.0.4.1"

// entrance is one run of a gateway. No fault comes between it and its clients.
type entrance struct {
	process   *process
	transport *http.Transport
	reports   *reportCounter
	closedAt  atomic.Pointer[time.Time] // when its process was told to stop, or has crashed, frozen or lost its access
}

func (e *entrance) remote() bool { return e.process.sockets.host == gatewayHost }

func (e *entrance) closedBy(t time.Time) bool {
	closedAt := e.closedAt.Load()
	return closedAt != nil && !closedAt.After(t)
}

type entrances struct {
	mu  sync.Mutex
	all []*entrance
}

func (l *entrances) add(e *entrance) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, e)
}

func (l *entrances) open() []*entrance {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.all), func(e *entrance) bool { return e.closedAt.Load() != nil })
}

// close records that the entrances of a process have been closed since a time, and returns those that were open then.
func (l *entrances) close(p *process, since time.Time) (closed []*entrance) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.all {
		if e.process == p && !e.closedBy(since) {
			e.closedAt.Store(&since)
			closed = append(closed, e)
		}
	}
	return closed
}

func (s *service) serveInMember(ctx context.Context, proc *serverProcess) {
	if proc.plane.Ready(ctx) == nil {
		s.serveGateway(ctx, proc.process, proc.plane.Client())
	}
}

func (s *service) authorizeGateway(user string) {
	verbs, groups := []string{"get", "list"}, []string{daemons.Kind().Group}
	if s.rand.IntN(3) > 0 { // older roles lack it
		verbs = append(verbs, "watch")
	}
	s.verdict.tellf(nil, "the remote gateway may %v", verbs)
	role := &rbacv1.ClusterRole{Rules: []rbacv1.PolicyRule{
		{APIGroups: groups, Resources: []string{"daemons"}, Verbs: verbs},
		{APIGroups: groups, Resources: []string{"pools"}, Verbs: []string{"get"}},
		{APIGroups: groups, Resources: []string{"daemons/" + duplex.DialSubresource}, Verbs: []string{"create"}},
	}}
	grant := &rbacv1.ClusterRoleBinding{
		RoleRef:  rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: user},
		Subjects: []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.GroupKind, Name: agentapi.GatewayGroup}},
	}
	role.Name, grant.Name = user, user
	_, err := client.For(s.client(), kind.ClusterRole).Create(s.ctx, role)
	s.must("create a role", err)
	_, err = client.For(s.client(), kind.ClusterRoleBinding).Create(s.ctx, grant)
	s.must("bind a role", err)
}

// serveGateway runs a gateway with the default settings until ctx is canceled.
func (s *service) serveGateway(ctx context.Context, p *process, c client.Client) {
	l := memnet.Listen(p.name)
	e := &entrance{process: p, transport: &http.Transport{DialContext: l.DialContext, DisableKeepAlives: true}} // it repeats no request
	e.reports = &reportCounter{Client: c, bySet: map[string]evidence.Counts{}}
	route := func(r *http.Request) (t gateway.Target, err error) {
		query := r.URL.Query()
		t = gateway.Target{Namespace: "default", Port: query.Get("port"), HTTP2: query.Has("http2")}
		t.Uncounted = r.URL.Path == healthPath || r.URL.Path == pollPath || query.Has("uncounted")
		switch {
		case !query.Has("uid"):
			t.Set = r.Host
			t.Concurrency, err = strconv.Atoi(query.Get("concurrency"))
		case e.remote(): // as from an informer
			t.Unit = s.record.latest(types.UID(query.Get("uid")))
		default:
			t.Unit, err = client.For(c, daemons).Get(r.Context(), "default", r.Host, client.Cached())
		}
		return t, err
	}
	g, err := gateway.New(e.reports, daemons.Kind(), route, gateway.Config{Sets: unitSets.Kind(), Logger: s.logger("gateway of " + p.name)})
	if !s.must("create a gateway", err) {
		return
	}
	server := &http.Server{Handler: fromCallers(g)}
	go func() { _ = server.Serve(l) }()
	s.entrances.add(e)
	<-ctx.Done()
	s.entrances.close(p, time.Now())
	_ = server.Close()
	s.must("close a gateway", g.Close())
}
