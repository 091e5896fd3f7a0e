package controllertest_test

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// TestExploreCorrect checks that a controller with random passwords, timestamps and assigned IDs passes all faults.
func TestExploreCorrect(t *testing.T) {
	testenv.Long(t)
	report := controllertest.Explorer{Pairs: 30}.Search(t, siteScenario(""))
	t.Log(report)
	require.Empty(t, report.Findings)
	require.Greater(t, report.Singles, 100)
	require.Equal(t, 30, report.Pairs)
	require.Less(t, report.Inconclusive, report.Singles/5)
	require.Contains(t, report.String(), "Secret data.password")
}

func TestExploreFinds(t *testing.T) {
	testenv.Long(t)
	for _, c := range []struct{ bug, class, check, text string }{
		{"no watch", "delete-owned", "state", "ConfigMap default/a: is missing"},
		{"no watch", "change-owned", "state", `data.text is "one"; without faults "two"`},
		{"releases first", "crash-before", "orphaned", "server srv-*: exists"},
		{"releases first", "error", "orphaned", "call delete server of a fails"},
		{"needs the server", "lost-reply", "finalizer", "finalizers [example.com/server]"},
		{"remembers in status", "conflict", "state", "server srv-*: there are 2"},
		{"new password", "crash-after", "state", "without faults <the same as Secret default/a data.password>"},
		{"trusts the cache", "stale", "deleted", "server srv-*: was deleted 2 times; without faults once"},
		{"counts starts", "restart", "state", `t.Ignore("Site default/a", "status.starts")`},
		{"panics", "error", "panic", "injected\n        controllertest_test.(*siteController).Reconcile at "},
		{"no finalizer", "", "orphaned", "server srv-*: was created for Site default/a"},
		{"no owner", "", "orphaned", "ConfigMap default/a: was created for Site default/a"},
		{"goes on", "", "orphaned", "ConfigMap default/a: was created for Site default/a after"},
		{"always creates", "", "errors", "controller sites default/a: keeps failing after step 1"},
		{"hot loop", "", "writes", "happened 400 times"},
		{"spins", "", "writes", "get Site default/a happened 400 times"},
		{"slow loop", "", "writes", "Site default/a: keeps changing"},
	} {
		t.Run(c.bug+" "+c.class, func(t *testing.T) {
			e := controllertest.Explorer{Pairs: -1, Replays: 2, Only: []string{cmp.Or(c.class, "restart")}}
			report := e.Search(t, siteScenario(c.bug))
			for _, f := range report.Findings {
				if f.Check == c.check {
					require.Contains(t, f.String(), c.text)
					require.Equal(t, c.class == "", len(f.Faults) == 0)
					require.Equal(t, 2, f.Replayed)
					return
				}
			}
			t.Fatalf("no finding of the check %s: %s", c.check, report)
		})
	}
}

func TestExploreReplay(t *testing.T) {
	scenario := siteScenario("releases first")
	found := controllertest.Explorer{Seed: 7, Only: []string{"crash-after"}, Replays: 30}.Search(t, scenario).Findings
	require.Len(t, found, 1)
	require.Equal(t, 30, found[0].Replayed)
	require.Equal(t, "seed=7;crash-after@3:update Site default/a#1", found[0].Replay)
	separator := " "
	if runtime.GOOS == "windows" { // the command is for PowerShell
		separator = "; "
	}
	require.Contains(t, found[0].String(), "KEELSON_REPLAY='"+found[0].Replay+"'"+separator+"go test -run '^TestExploreReplay$'")

	t.Setenv("KEELSON_REPLAY", found[0].Replay)
	again := controllertest.Explorer{}.Search(t, scenario)
	require.Len(t, again.Findings, 1)
	require.Contains(t, found[0].String(), again.Findings[0].String())
	require.Empty(t, controllertest.Explorer{}.Search(t, siteScenario("")).Findings, "the fix passes the same run")
}

func TestExploreIgnore(t *testing.T) {
	e := controllertest.Explorer{Only: []string{"restart"}, Pairs: -1}
	for bug, ignore := range map[string][]string{
		"counts starts": {"Site", "status.starts"},
		"no owner":      {"ConfigMap */a", "orphaned"},
		"slow loop":     {"Site default/*"},
	} {
		e.Explore(t, siteScenario(bug, func(t *controllertest.T, _ *controllertest.ControlPlane, _ map[string]server) {
			t.Ignore(ignore[0], ignore[1:]...)
		}))
	}
}

// TestExploreInvariant sees a state that lasts from one write to the next.
func TestExploreInvariant(t *testing.T) {
	invariant := func(t *controllertest.T, cp *controllertest.ControlPlane, servers map[string]server) {
		t.Invariant("a server has a site", func() error {
			if len(servers) > len(controllertest.List(cp, sites, "")) {
				return errors.New("one has none")
			}
			return nil
		})
	}
	e := controllertest.Explorer{Only: []string{"crash-long"}, Pairs: -1, Replays: -1}
	e.Explore(t, siteScenario("", invariant))
	found := e.Search(t, siteScenario("releases first", invariant)).Findings
	require.Len(t, found, 1)
	require.Contains(t, found[0].String(), "a server has a site: one has none")
}

// TestExploreOrder has a controller that is correct only if the informer of its input does not lag behind that of its trigger, and one that
// is correct only if it sees each deletion.
func TestExploreOrder(t *testing.T) {
	scenario := func(bug string) func(*controllertest.T) {
		return func(t *controllertest.T) {
			cp := controllertest.New(t)
			copies := map[string]string{}
			t.External("copy", func() any { return copies })
			cp.Deploy(func(m *controller.Manager) error {
				maps, secrets := controller.InformerFor(m, kind.ConfigMap), controller.InformerFor(m, kind.Secret)
				sources := []controller.Source{controller.For(kind.ConfigMap)}
				if bug != "no watch" {
					sources = append(sources, controller.For(kind.Secret))
				}
				_, err := controller.New(m, "copies", controller.ReconcilerFunc(func(_ context.Context, key controller.Key) (controller.Result, error) {
					cm, wanted := maps.Get(key.Namespace, key.Name)
					_, allowed := secrets.Get(key.Namespace, key.Name)
					return controller.Result{}, t.Call("copy", func() error {
						if !wanted || !allowed {
							delete(copies, key.Name)
						} else if copies[key.Name] == "" || bug != "namesake" {
							copies[key.Name] = string(cm.UID)
						}
						return nil
					})
				}), controller.Config{}, sources...)
				return err
			})
			create := func() { cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}`) }
			t.Step("create", func() {
				cp.Apply(`{apiVersion: v1, kind: Secret, metadata: {name: a}}`)
				create()
			})
			t.Step("delete", func() { controllertest.Delete(cp, kind.ConfigMap, "default", "a") })
			t.Step("create again", create)
		}
	}
	for class, bug := range map[string]string{"lag": "no watch", "missed": "namesake", "down": "namesake"} {
		e := controllertest.Explorer{Only: []string{class}, Pairs: -1, Replays: -1}
		require.Len(t, e.Search(t, scenario(bug)).Findings, 1, class)
		e.Explore(t, scenario(""))
	}
}

// TestExplorePairs has a bug that only shows when the recovery from one fault meets another.
func TestExplorePairs(t *testing.T) {
	report := controllertest.Explorer{Only: []string{"error"}}.Search(t, func(t *controllertest.T) {
		cp := controllertest.New(t)
		var sent bool
		t.External("sent", func() any { return sent })
		cp.Deploy(func(m *controller.Manager) error {
			_, err := controller.New(m, "mail", controller.ReconcilerFunc(func(context.Context, controller.Key) (controller.Result, error) {
				send := func() error { sent = true; return nil }
				if t.Call("send", send) != nil {
					_ = t.Call("send by fallback", send)
				}
				return controller.Result{}, nil
			}), controller.Config{}, controller.For(kind.ConfigMap))
			return err
		})
		t.Step("create", func() { cp.Apply(`{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}`) })
	})
	require.Len(t, report.Findings, 1)
	require.Equal(t, []string{"error@1:call send#1", "error@1:call send by fallback#1"}, report.Findings[0].Faults)
	require.Equal(t, 10, report.Findings[0].Replayed)
}
