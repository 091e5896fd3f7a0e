package main

import (
	"context"
	"errors"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/garbage"
	"github.com/keelson-dev/keelson/controller/namespace"
	"github.com/keelson-dev/keelson/controller/volumeprotection"
)

// controllersVariable is the environment variable that selects the controllers to run.
const controllersVariable = "KEELSON_CONTROLLERS"

// addControllers configures a cluster to run the controllers that a value of controllersVariable selects.
func addControllers(value string, cfg *keelson.Config, kinds func() *kind.Set) error {
	switch value {
	case "":
	case "all":
		cfg.Without &^= keelson.Controllers
	case "cluster":
		nodes := controllertest.NewNodes(controllertest.NodeAgent{NoLeases: true})
		cfg.Without &^= keelson.Controllers | keelson.Scheduler
		cfg.NodeLifecycle.Signs, cfg.DialNode = nodes, nodes.Dial
		cfg.Controllers = append(cfg.Controllers, nodes.Add, addNodes)
	case "cleanup":
		cfg.Controllers = append(cfg.Controllers, func(m *controller.Manager) error {
			return errors.Join(
				garbage.New(m, garbage.Config{Kinds: kinds(), Now: kinds, Definitions: crd.Type().Kind()}),
				namespace.New(m, namespace.Config{Kinds: kinds(), Now: kinds}),
				volumeprotection.New(m),
			)
		})
	default:
		return fmt.Errorf("%s is %q: want cleanup, all or cluster, or nothing for none", controllersVariable, value)
	}
	return nil
}

// addNodes creates two Nodes when the controllers start.
func addNodes(m *controller.Manager) error {
	m.Add(controller.RunnableFunc(func(ctx context.Context) error {
		for _, name := range []string{"node-1", "node-2"} {
			_, err := client.For(m.Client(), kind.Node).Create(ctx, &corev1.Node{
				ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name, corev1.LabelOSStable: "linux"}},
				Status: corev1.NodeStatus{Capacity: corev1.ResourceList{
					corev1.ResourceCPU: resource.MustParse("64"), corev1.ResourceMemory: resource.MustParse("256Gi"), corev1.ResourcePods: resource.MustParse("110"),
				}},
			})
			if err != nil && !apierrors.IsAlreadyExists(err) {
				return err
			}
		}
		return nil
	}))
	return nil
}
