package controllertest

import (
	"context"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/nodeproxy"
	"github.com/keelson-dev/keelson/internal/kubernetes"
	"github.com/keelson-dev/keelson/internal/kubernetes/policyquirk"
)

// DisableAdmission turns off built-in admission plugins by name, such as Priority or ClusterIPs, as kube-apiserver's flag
// --disable-admission-plugins does. The test can then create objects that a cluster would reject or change.
func DisableAdmission(names ...string) Option {
	return func(c *config) { c.disabled = append(c.disabled, names...) }
}

// builtinPlugins returns the built-in admission plugins that the test has not disabled.
func (cp *ControlPlane) builtinPlugins(self client.Client) []admission.Plugin {
	hooks := hook.New(hook.Config{Resolve: func(ctx context.Context, namespace, name string, port int32) (string, error) {
		return nodeproxy.ServiceAddress(ctx, self, namespace, name, port)
	}})
	cp.t.Cleanup(hooks.Close)
	all := kubernetes.Admission{ServiceCIDR: kubernetes.DefaultServiceCIDR(), Hooks: hooks, LimitRanges: true, Quotas: true}.Plugins(self)

	var names []string
	var plugins []admission.Plugin
	for _, p := range all {
		names = append(names, p.Name)
		if !slices.Contains(cp.cfg.disabled, p.Name) {
			plugins = append(plugins, policyquirk.Enable(p))
		}
	}
	for _, name := range cp.cfg.disabled {
		if !slices.Contains(names, name) {
			cp.t.Errorf("controllertest: DisableAdmission: there is no plugin %q: want one of %s", name, strings.Join(names, ", "))
		}
	}
	return plugins
}

// setupUser creates the objects that every cluster has. A Transcript omits its writes.
func setupUser() authn.User { return authn.System("controllertest") }

func (cp *ControlPlane) createPriorityClasses(ctx context.Context) {
	cp.t.Helper()
	for _, class := range builtin.SystemPriorityClasses() {
		if _, err := client.For(cp.Server.Client(setupUser()), kind.PriorityClass).Create(ctx, class); err != nil {
			cp.t.Fatalf("controllertest: create PriorityClass %s: %v", class.Name, err)
		}
	}
}
