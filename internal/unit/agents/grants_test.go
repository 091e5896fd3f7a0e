package agents

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/store"
)

type (
	gpuHost = kind.Object[agent.Offer, struct{}]
	gpuTask = kind.Object[agent.Needs, agent.UnitStatus]
)

var (
	gpuHosts = kind.Must(kind.Define[agent.Offer, struct{}]("example.com/v1", "Host")).ClusterScoped()
	gpuTasks = kind.Must(kind.Define[agent.Needs, agent.UnitStatus]("example.com/v1", "Task"))

	errNoResponse = errors.New("no response")
)

// grantBench has an API server and the agent a, but no controllers.
type grantBench struct {
	*declared
	t *testing.T
	c client.Client
}

func onGrantBench(t *testing.T, ids []string, test func(*testing.T, grantBench)) {
	synctest.Test(t, func(t *testing.T) {
		pools, kinds, err := New([]Config{{
			Kind: gpuHosts.Kind(), Offer: agent.Offers(func(h *gpuHost) agent.Offer { return h.Spec }),
			Runs: []agent.AnyUnits{agent.Units[*gpuTask]{Kind: gpuTasks, Needs: func(u *gpuTask) agent.Needs { return u.Spec }}},
		}}, []*kind.Kind{gpuHosts.Kind(), gpuTasks.Kind()}, scheduler.Workload{})
		require.NoError(t, err)
		pools.Store, err = store.Open(t.Context(), store.Config{})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, pools.Store.Close()) })
		pools.Client = controllertest.New(t, controllertest.Kinds(kinds...)).Client
		b := grantBench{declared: pools.declared[0], t: t, c: pools.Client}
		host := &gpuHost{ObjectMeta: metav1.ObjectMeta{Name: "a"}, Spec: agent.Offer{Devices: map[string][]string{"gpu": ids}}}
		_, err = client.For(b.c, gpuHosts).Create(t.Context(), host)
		require.NoError(t, err)
		lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: agentapi.LeaseNamespace, Name: b.view.LeaseName("a")}}
		lease.Spec.RenewTime = new(metav1.NewMicroTime(time.Now()))
		agentapi.SetState(lease, agentapi.State{Features: agentapi.Features()})
		_, err = pools.Leases().Create(t.Context(), lease)
		require.NoError(t, err)
		test(t, b)
	})
}

func (b grantBench) create(name string) *gpuTask {
	u := &gpuTask{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}, Spec: agent.Needs{Resources: agent.Resources{"gpu": 1}}}
	u, err := client.For(b.c, gpuTasks).Create(b.t.Context(), u)
	require.NoError(b.t, err)
	return u
}

func (b grantBench) grant(c client.Client, u *gpuTask) error {
	var event unitstatus.Event = unitstatus.Bind{Agent: "a", Needs: &u.Spec}
	if unitstatus.HasPredecessor(&u.Status) {
		event = unitstatus.TakeOver{}
	}
	return b.grantDevices(b.t.Context(), c, u, "a", event)
}

func (b grantBench) get(name string) *gpuTask {
	u, err := client.For(b.c, gpuTasks).Get(b.t.Context(), "default", name)
	require.NoError(b.t, err)
	return u
}

// delayingClient reports that the writes of one unit have failed, and keeps them for later.
type delayingClient struct {
	client.Client
	unit    string
	delayed []*client.Request
}

func (c *delayingClient) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if req.Verb != client.Update || req.Object.GetName() != c.unit {
		return c.Client.Do(ctx, req)
	}
	c.delayed = append(c.delayed, req)
	return nil, errNoResponse
}

func (c *delayingClient) deliver(ctx context.Context) error {
	_, err := c.Client.Do(ctx, c.delayed[0])
	return err
}

func TestAGrantWhoseResponseIsLostCounts(t *testing.T) {
	onGrantBench(t, []string{"0", "1"}, func(t *testing.T, b grantBench) {
		slow := &delayingClient{Client: b.c, unit: "first"}
		require.ErrorIs(t, b.grant(slow, b.create("first")), errNoResponse)
		require.NoError(t, slow.deliver(t.Context()))
		require.NoError(t, b.grant(b.c, b.create("second")))
		require.Equal(t, []string{"0"}, b.get("first").Status.Devices("gpu"))
		require.Equal(t, []string{"1"}, b.get("second").Status.Devices("gpu"))
		require.ErrorIs(t, b.grant(b.c, b.create("third")), errNoDevices)
		require.Empty(t, b.devices.agents)
	})
}

func TestALateGrantIsRevoked(t *testing.T) {
	onGrantBench(t, []string{"0"}, func(t *testing.T, b grantBench) {
		slow := &delayingClient{Client: b.c, unit: "first"}
		require.ErrorIs(t, b.grant(slow, b.create("first")), errNoResponse)
		require.NoError(t, b.grant(b.c, b.create("second")))
		require.Equal(t, []string{"0"}, b.get("second").Status.Devices("gpu"))
		require.ErrorContains(t, slow.deliver(t.Context()), "modified")
	})
}

func TestAGrantThatCannotBeRevokedKeepsItsDevice(t *testing.T) {
	onGrantBench(t, []string{"0", "1"}, func(t *testing.T, b grantBench) {
		slow, first := &delayingClient{Client: b.c, unit: "first"}, b.create("first")
		require.ErrorIs(t, b.grant(slow, first), errNoResponse)
		require.ErrorIs(t, b.grant(slow, first), errNoResponse)
		require.NoError(t, b.grant(slow, b.create("second")))
		require.Equal(t, []string{"1"}, b.get("second").Status.Devices("gpu"))
		require.ErrorIs(t, b.grant(slow, b.create("third")), errNoDevices)

		require.NoError(t, b.grant(b.c, first), "its own grant does not hold it back")
		require.Equal(t, []string{"0"}, b.get("first").Status.Devices("gpu"))
		require.Empty(t, b.devices.agents)
	})
}

func TestASuccessorGetsDevicesOnceItsPredecessorHasGone(t *testing.T) {
	onGrantBench(t, []string{"0"}, func(t *testing.T, b grantBench) {
		old := b.create("old")
		require.NoError(t, b.grant(b.c, old))
		preparing := unitstatus.Bind{Agent: "a", Needs: &old.Spec, Predecessor: old.UID}
		require.NoError(t, b.view.Send(t.Context(), b.c, b.create("new"), preparing))
		require.Empty(t, b.get("new").Status.Devices("gpu"))
		require.ErrorIs(t, b.grant(b.c, b.get("new")), errNoDevices)
		require.NoError(t, b.view.Send(t.Context(), b.c, b.get("old"), unitstatus.Evacuate{}, &unitstatus.Observe{}))
		require.NoError(t, b.grant(b.c, b.get("new")))
		require.Equal(t, []string{"0"}, b.get("new").Status.Devices("gpu"))
	})
}

type gpuAnswerer struct{}

func (gpuAnswerer) Name() string                   { return "GPUs" }
func (gpuAnswerer) Answers() []corev1.ResourceName { return []corev1.ResourceName{"gpu"} }

func TestNoGrantSucceedsAfterTheLastDeviceIsWithdrawn(t *testing.T) {
	for _, left := range []map[string][]string{nil, {"gpu": {}}} {
		onGrantBench(t, []string{"0"}, func(t *testing.T, b grantBench) {
			_, err := client.For(b.c, gpuHosts).Mutate(t.Context(), "", "a", func(h *gpuHost) error {
				h.Spec.Devices = left
				return nil
			})
			require.NoError(t, err)
			synctest.Wait()
			u := b.create("u")
			require.ErrorIs(t, b.grant(b.c, u), errNoDevices)

			b.Stages = []scheduler.Plugin{gpuAnswerer{}}
			require.NoError(t, b.grant(b.c, u))
		})
	}
}

func TestThePodOfAUnitHasItsTruePriorityAndStartTime(t *testing.T) {
	onGrantBench(t, nil, func(t *testing.T, b grantBench) {
		started := new(metav1.Now())
		u := &gpuTask{Spec: agent.Needs{Priority: 3, Busy: true, DeletionCost: 7, Gang: "g", GangSize: 2}}
		u.Namespace, u.Status = "default", agent.UnitStatus{Phase: agent.Running, Agent: "a", StartedAt: started}
		pod, attached, err := b.readUnit(u)
		require.NoError(t, err)
		require.Equal(t, int32(3), *pod.Spec.Priority)
		require.Equal(t, started, pod.Status.StartTime)
		require.Equal(t, scheduler.Traits{Busy: true, DeletionCost: 7, Gang: "default/g", GangSize: 2}, attached)
	})
}
