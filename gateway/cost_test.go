package gateway_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

// A gateway lists and watches each set by itself, so neither may cost anything for the units of other sets.
func TestSelectingASetReadsNoOtherUnit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// The server evaluates a selector's fields before its labels, so this one sees each unit that is examined.
		var others atomic.Int32
		counted := apps.With(kind.Strategy{Fields: map[string]func(kind.Instance) string{"counted": func(unit kind.Instance) string {
			if unit.GetName() == "other" || unit.GetName() == "single" {
				others.Add(1)
			}
			return ""
		}}})
		fleet := agenttest.New(t, controlplane.Config{
			Kinds:  []*kind.Kind{counted.Kind(), machines.Kind()},
			Agents: []controlplane.Agents{{Kind: machines.Kind(), Runs: []agent.AnyUnits{agent.Units[*app]{Kind: counted}}}},
		})
		ctx, units := t.Context(), client.For(fleet.Client(), counted)
		put := func(name, set string) {
			_, err := units.CreateOrUpdate(ctx, "default", name, func(a *app) error {
				if a.Labels = nil; set != "" {
					a.Labels = map[string]string{agent.SetLabel: set}
				}
				return nil
			})
			require.NoError(t, err)
			fleet.Advance(time.Second)
		}
		selecting := func(selector string) []client.Option {
			parsed, err := labels.Parse(selector)
			require.NoError(t, err)
			return []client.Option{client.InNamespace("default"), client.Labels(parsed), client.Fields(fields.OneTermEqualSelector("counted", ""))}
		}
		list := func(selector string) (names []string) {
			page, err := units.List(ctx, selecting(selector)...)
			require.NoError(t, err)
			for _, unit := range page.Items {
				names = append(names, unit.Name)
			}
			return names
		}
		const inPool = agent.SetLabel + "=pool"
		watcher, err := units.Watch(ctx, selecting(inPool)...)
		require.NoError(t, err)
		defer func() { require.NoError(t, watcher.Close()) }()

		put("other", "pool-2")
		put("single", "")
		for _, name := range []string{"stays", "moves", "leaves", "deleted"} {
			put(name, "pool")
		}
		put("moves", "pool-2")
		put("leaves", "")
		require.NoError(t, units.Delete(ctx, "default", "deleted"))
		put("joins", "")
		put("joins", "pool")

		var events []string
		for len(events) < 8 {
			e, err := watcher.Next(ctx)
			require.NoError(t, err)
			if e.Type == client.Added || e.Type == client.Deleted {
				events = append(events, fmt.Sprint(e.Type, " ", e.Object.GetName()))
			}
		}
		require.Equal(t, []string{
			"ADDED stays", "ADDED moves", "ADDED leaves", "ADDED deleted", "DELETED moves", "DELETED leaves", "DELETED deleted", "ADDED joins",
		}, events)
		require.Zero(t, others.Load(), "the watch")
		require.Equal(t, []string{"joins", "stays"}, list(inPool))
		require.Empty(t, list(inPool+",missing"))
		require.Zero(t, others.Load(), "the lists")

		require.Equal(t, []string{"moves", "other"}, list(inPool+"-2"))
		require.Equal(t, []string{"leaves", "moves", "other", "single"}, list(agent.SetLabel+"!=pool"))
		require.Equal(t, []string{"joins", "moves", "other", "stays"}, list(agent.SetLabel+" in (pool, pool-2)"))
	})
}
