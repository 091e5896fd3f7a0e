package controllertest

import (
	"context"
	"testing"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
	"github.com/keelson-dev/keelson/internal/kubernetes"
	"github.com/keelson-dev/keelson/internal/kubernetes/policyquirk"
)

// ClusterAdmission runs the admission plugins of a keelson.Cluster, in the same order. Services get cluster IPs and node ports.
// Pods get their ServiceAccount, priority, default tolerations and limits. Pod Security, admission policies and webhooks apply, and
// so does a ResourceQuota once package resourcequota or the test has written its status. The system PriorityClasses exist.
//
// As in a cluster without controllers, new Nodes are not tainted, volumes get no protection finalizer, and pods get no token
// volume. There are no checks of permissions, because every client of the test is an administrator. A webhook is called over
// TCP, so it cannot be used in a testing/synctest bubble.
func ClusterAdmission() Option {
	return func(c *config) { c.cluster = clusterPlugins }
}

func clusterPlugins(t testing.TB, self client.Client) []admission.Plugin {
	hooks := hook.New(hook.Config{Resolve: func(ctx context.Context, namespace, name string, port int32) (string, error) {
		return nodeproxy.ServiceAddress(ctx, self, namespace, name, port)
	}})
	t.Cleanup(hooks.Close)
	plugins := kubernetes.Admission{
		ServiceCIDR: kubernetes.DefaultServiceCIDR(), Hooks: hooks, ServiceAccounts: true, LimitRanges: true, Quotas: true,
	}.Plugins(self)
	for i, p := range plugins {
		plugins[i] = policyquirk.Enable(p)
	}
	return plugins
}

func (cp *ControlPlane) createPriorityClasses(ctx context.Context) {
	cp.t.Helper()
	for _, class := range builtin.SystemPriorityClasses() {
		if _, err := client.For(cp.Client, kind.PriorityClass).Create(ctx, class); err != nil {
			cp.t.Fatalf("controllertest: create PriorityClass %s: %v", class.Name, err)
		}
	}
}
