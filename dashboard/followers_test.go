package dashboard_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// trio is a control plane of three members, with the agent a. The first member runs the controllers.
type trio struct {
	members []*controlplane.ControlPlane
	stops   []func()
}

func startTrio(t *testing.T) *trio {
	var listeners sync.Map
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		l, _ := listeners.Load(address)
		return l.(*memnet.Listener).DialContext(ctx, network, address)
	}
	c, join := &trio{}, controlplane.JoinConfig{Dial: dial}
	for i := 1; i <= 3; i++ {
		cfg := fleetConfig()
		join.Address = fmt.Sprintf("192.0.2.%d:6443", i)
		cfg.DataDir, cfg.Listener, cfg.Join = t.TempDir(), memnet.Listen(join.Address), join
		listeners.Store(join.Address, cfg.Listener)
		cfg.Tokens["carol-token"] = authn.User{Name: "carol"}
		cfg.Authorizers = []authz.Authorizer{authz.Func(func(_ context.Context, a authz.Attributes) (authz.Decision, error) {
			return authz.Decision{Allowed: a.User.Name == "carol" && i == 3}, nil // as for the user of the flag --dashboard
		})}
		member, err := controlplane.New(cfg)
		require.NoError(t, err)
		c.members, c.stops = append(c.members, member), append(c.stops, run(t, member))
		join.Servers, join.Name = []string{"https://192.0.2.1:6443"}, fmt.Sprint("member-", i+1)
		join.CAHash, err = member.CAHash(t.Context())
		require.NoError(t, err)
		join.Token, err = member.MemberToken(t.Context(), time.Hour)
		require.NoError(t, err)
		advance(20 * time.Second)
	}
	cfg := agentConfig("a")
	cfg.Dial = dial
	runAgent(t, c.members[0], join.Servers[0], cfg)
	return c
}

// runAgent joins an agent, and runs it until stop is called or the test ends.
func runAgent(t *testing.T, cp *controlplane.ControlPlane, server string, cfg agent.Config) (stop func()) {
	var err error
	cfg.Servers, cfg.DataDir = []string{server}, t.TempDir()
	cfg.CAHash, err = cp.CAHash(t.Context())
	require.NoError(t, err)
	cfg.Token, err = cp.AgentToken(t.Context(), workers.Kind(), time.Hour)
	require.NoError(t, err)
	a, err := agent.Join(t.Context(), cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- a.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-ended)
		require.NoError(t, a.Close())
	})
	t.Cleanup(stop)
	return stop
}

// samePage returns the text of a page, which all of the members must render alike.
func samePage(t *testing.T, members []*controlplane.ControlPlane, token, query string) string {
	t.Helper()
	synctest.Wait()
	var first string
	for i, member := range members {
		source := logIn(t, dashboard.New(member), token).source(query, http.StatusOK)
		if i == 0 {
			first = source
		}
		require.Equal(t, visible(first), visible(source), "%s on member %d", query, i+1)
		require.Equal(t, first, source, "%s on member %d", query, i+1)
	}
	return visible(first)
}

func TestEveryMemberShowsTheSame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startTrio(t)
		cp := c.members[0]
		for _, name := range []string{"one", "two"} {
			createTask(t, cp.Client(), "default", name, 3)
			advance(5 * time.Second)
		}
		createTask(t, cp.Client(), "default", "sleeps", 0)
		createTask(t, cp.Client(), "default", "crashloop", 0)
		grantTasks(t, cp, "default", "get, list, explain")
		advance(3*time.Minute + 500*time.Millisecond)

		const task = "?kind=tasks.example.com&object=default/"
		for query, wants := range map[string][]string{
			"?": {
				"gpu requested 75% 3 of 4", "a Ready gpu 3 of 4", "Task two default position 1", "Units by state", "Task crashloop default",
			},
			"?kind=workers.example.com&object=a":        {"Requested capacity gpu 3 of 4", "Lasting data", "tasks default/sleeps"},
			task + "two":                                {"Why it is not scheduled", "gpu: requests 3; 1 of 4 free"},
			task + "crashloop":                          {"out of ink"},
			task + "one&tab=Owners":                     {"Task one Running"},
			task + "one&tab=Logs":                       {"output 1"},
			"?kind=tasks.example.com":                   {"sleeps default Waiting false a 1 Asleep"},
			"?kind=members.keelson.dev":                 {"member-3"},
			"?kind=members.keelson.dev&object=member-2": {"Voter true"},
			"?view=search&q=worker:%22a%22":             {"Task one", "Task sleeps"},
		} {
			text := samePage(t, c.members, "admin-token", query)
			for _, want := range wants {
				require.Contains(t, text, want, query)
			}
			require.Equal(t, text, samePage(t, c.members[2:], "carol-token", query), "only the third member authorizes carol")
		}
		require.Regexp(t, `Owned \d+ (Ki)?B`, samePage(t, c.members, "admin-token", "?kind=workers.example.com&object=a"))
		require.Contains(t, samePage(t, c.members, "bob-token", "?ns=default"), "Units by state")
		tenants := samePage(t, c.members, "bob-token", task+"two")
		require.Contains(t, tenants, "Why it is not scheduled")
		require.NotContains(t, tenants, "of 4 free", "bob cannot list workers")

		c.stops[0]()
		advance(90*time.Second + 500*time.Millisecond)
		overview := samePage(t, c.members[1:], "admin-token", "?")
		require.Contains(t, overview, "MemberUnhealthy Member member-1")
		require.Contains(t, overview, "gpu requested 75% 3 of 4")
		require.Regexp(t, `Units by state .*1 ready .*1 waiting 1 asleep or suspended .*Incomplete: only the last \d\ds`, overview)
	})
}
