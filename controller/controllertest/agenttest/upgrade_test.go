package agenttest_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

// The version v2 of a Book renames Name, and adds Pages.
type (
	bookSpecV1 struct {
		Name string `json:"name"`
	}
	bookSpecV2 struct {
		Title string `json:"title"`
		Pages int    `json:"pages,omitempty"`
	}
	BookV1 = kind.Object[bookSpecV1, noteStatus]
	BookV2 = kind.Object[bookSpecV2, noteStatus]
)

var (
	booksV1 = kind.Must(kind.Define[bookSpecV1, noteStatus]("example.com/v1", "Book"))
	booksV2 = kind.Must(kind.Define[bookSpecV2, noteStatus]("example.com/v2", "Book"))

	machines  = app.Parts{app.Agents(hosts), app.Units(vms)}
	convertV1 = booksV1.Version(kind.Conversions(booksV2, bookToV2, bookToV1))

	// The releases of an application.
	onlyV1   = controlplane.Config{Parts: app.Parts{machines, controller.Define(booksV1, readV1)}}
	storesV2 = controlplane.Config{Parts: app.Parts{machines, booksV2, convertV1, controller.Define(booksV2, readV2)}}
	onlyV2   = controlplane.Config{Parts: app.Parts{machines, controller.Define(booksV2, readV2)}}
)

func bookToV2(b *BookV1) (*BookV2, error) {
	return &BookV2{ObjectMeta: b.ObjectMeta, Spec: bookSpecV2{Title: b.Spec.Name}, Status: b.Status}, nil
}

func bookToV1(b *BookV2) (*BookV1, error) {
	return &BookV1{ObjectMeta: b.ObjectMeta, Spec: bookSpecV1{Name: b.Spec.Title}, Status: b.Status}, nil
}

func readV1(_ context.Context, _ client.Client, b *BookV1) (controller.Result, error) {
	b.Status.SeenBy = "v1: " + b.Spec.Name
	return controller.Result{}, nil
}

func readV2(_ context.Context, _ client.Client, b *BookV2) (controller.Result, error) {
	b.Status.SeenBy = "v2: " + b.Spec.Title
	return controller.Result{}, nil
}

func createBook(t *testing.T, m *agenttest.Member, name string, pages int) error {
	book := &BookV2{Namespace: "default", Name: name, Spec: bookSpecV2{Title: name, Pages: pages}}
	_, err := client.For(m.ControlPlane().Client(), booksV2).Create(t.Context(), book)
	return err
}

func TestRollingUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.NewHA(t, onlyV1, onlyV1, onlyV1)
		var starts atomic.Int32
		agenttest.ReplaceRun(fleet, vms, func(ctx context.Context, task *agent.Task[*VM]) error {
			starts.Add(1)
			return runUntilStopped(ctx, task)
		})
		fleet.Join("a")
		_, err := client.For(fleet.Client(), vms).Create(t.Context(), &VM{Namespace: "default", Name: "web"})
		require.NoError(t, err)
		before := agenttest.WaitFor(fleet, vms, "default", "web", func(vm *VM) bool { return vm.Status.Available() })

		// The leader is last, so that the old controller has to read what the new members write.
		members := fleet.Members()
		require.Same(t, members[0], fleet.Leader())
		for _, m := range members[1:] {
			m.Upgrade(storesV2)
			require.NoError(t, createBook(t, m, m.Name(), 0))
			agenttest.WaitFor(fleet, booksV1, "default", m.Name(), func(b *BookV1) bool { return b.Status.SeenBy == "v1: "+m.Name() })
			require.ErrorContains(t, createBook(t, m, "long", 700), "this value would be lost in v1")
		}
		members[0].Upgrade(storesV2)
		agenttest.WaitFor(fleet, booksV2, "default", "member-2", func(b *BookV2) bool { return b.Status.SeenBy == "v2: member-2" })
		_, err = fleet.ControlPlane().Migrate(t.Context(), booksV2.Kind())
		require.NoError(t, err)
		require.NoError(t, createBook(t, members[1], "long", 700))

		for _, m := range members {
			m.Upgrade(onlyV2)
		}
		fleet.Join("b") // the parts have no Run, so this needs the replacement
		fleet.Advance(time.Minute)
		for _, m := range members {
			page, err := client.For(m.ControlPlane().Client(), booksV2).List(t.Context())
			require.NoError(t, err)
			require.Len(t, page.Items, 3)
			require.NoError(t, m.ControlPlane().Health())
		}
		after := agenttest.WaitFor(fleet, vms, "default", "web", func(vm *VM) bool { return vm.Status.Available() })
		require.Equal(t, before.Status.Fence, after.Status.Fence)
		require.EqualValues(t, 1, starts.Load())
	})
}

// A release that lacks the old version works alone, so only a test with several members finds this mistake.
func TestUpgradeThatOldMembersCannotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.NewHA(fatalT{t}, onlyV1, onlyV1, onlyV1)
		members := fleet.Members()
		members[2].Upgrade(onlyV2)
		require.NoError(t, createBook(t, members[2], "new", 0))
		fleet.Advance(10 * time.Second)
		require.ErrorContains(t, fleet.Leader().ControlPlane().Health(), "stored in the version v2")

		// Nor can that release be rolled back.
		members[2].Stop()
		requireFatal(t, "stored in the version v2, which this binary cannot read", func() { members[2].Upgrade(onlyV1) })
	})
}

func TestUpgradeOfReplacedUnits(t *testing.T) {
	type VMv2 = kind.Object[bookSpecV1, agent.UnitStatus]
	vmsV2 := kind.Must(kind.Define[bookSpecV1, agent.UnitStatus]("example.com/v2", "VM"))
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(fatalT{t}, controlplane.Config{Parts: machines})
		agenttest.ReplaceRun(fleet, vms, runUntilStopped)
		fleet.Leader().Upgrade(controlplane.Config{Parts: app.Parts{app.Agents(hosts), app.Units(vmsV2)}})
		requireFatal(t, "changed vms.example.com to example.com/v2: call ReplaceRun", func() { fleet.Join("a") })

		agenttest.ReplaceRun(fleet, vmsV2, func(context.Context, *agent.Task[*VMv2]) error { return nil })
		fleet.Join("a")
		_, err := client.For(fleet.Client(), vmsV2).Create(t.Context(), &VMv2{Namespace: "default", Name: "web"})
		require.NoError(t, err)
		agenttest.WaitFor(fleet, vmsV2, "default", "web", func(vm *VMv2) bool { return vm.Status.Phase == agent.Succeeded })
	})
}
