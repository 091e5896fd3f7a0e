package kubebuilder

import (
	"context"
	"testing"

	ctrl "sigs.k8s.io/controller-runtime"

	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/managertest"
)

func TestOperator(t *testing.T) {
	setup := func(_ context.Context, m ctrl.Manager) error { // what your main function adds to its manager
		return (&CacheReconciler{Client: m.GetClient()}).SetupWithManager(m)
	}
	managertest.Operator{
		Manifests: []string{"config/crd/bases", "config/webhook/manifests.yaml"},
		RBAC:      []string{"config/rbac/role.yaml"},
		Samples:   []string{"config/samples/cache.yaml"},
		Main:      managertest.Manager(ctrl.NewManager, ctrl.Options{Scheme: scheme, LeaderElection: true}, setup),
		Explorer:  controllertest.Explorer{Accepted: "testdata/accepted.txt"},
	}.Explore(t)
}
