package cloud_test

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/cloud"
	"github.com/keelson-dev/keelson/controller/cloud/cloudtest"
	"github.com/keelson-dev/keelson/store"
)

type racks map[string]string // the rack of each machine, by node name

func (racks) Name() string { return "racks" }

func (r racks) Instance(_ context.Context, node *corev1.Node) (*cloud.Instance, error) {
	machine := strings.TrimPrefix(cmp.Or(node.Spec.ProviderID, node.Name), "racks:///")
	rack, ok := r[machine]
	if !ok {
		return nil, cloud.ErrNotFound // the node of a machine that is gone is deleted
	}
	return &cloud.Instance{ProviderID: "racks:///" + machine, Zone: rack}, nil
}

// This provider knows the rack of each machine.
func ExampleNew() {
	ctx, cancel := context.WithCancel(context.Background())
	st, err := store.Open(ctx, store.Config{})
	if err != nil {
		log.Fatal(err)
	}
	server, err := apiserver.New(st, apiserver.Config{Kinds: builtin.Kinds()})
	if err != nil {
		log.Fatal(err)
	}
	c := server.Client(authn.System("example"))
	manager, err := controller.NewManager(c, controller.ManagerConfig{})
	if err != nil {
		log.Fatal(err)
	}
	if err := cloud.New(manager, cloud.Config{Provider: racks{"machine-1": "rack-7"}}); err != nil {
		log.Fatal(err)
	}
	ended := make(chan error, 2)
	go func() { ended <- server.Run(ctx) }()
	go func() { ended <- manager.Run(ctx) }()
	defer func() {
		cancel()
		fmt.Println(<-ended, <-ended, st.Close())
	}()
	nodes := client.For(c, kind.Node)
	if _, err := nodes.Create(ctx, &corev1.Node{Name: "machine-1"}); err != nil {
		log.Fatal(err)
	}
	if err := manager.Idle(ctx); err != nil {
		log.Fatal(err)
	}
	node, err := nodes.Get(ctx, "", "machine-1")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(node.Spec.ProviderID, node.Labels[corev1.LabelTopologyZone])
	// Output:
	// racks:///machine-1 rack-7
	// <nil> <nil> <nil>
}

func TestTheExampleIsAProvider(t *testing.T) {
	cloudtest.TestProvider(t, racks{"machine-1": "rack-7"}, cloudtest.Sample{Node: &corev1.Node{Name: "machine-1"}})
}
