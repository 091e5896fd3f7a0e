package policy

import (
	"fmt"
	"sync"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/admission/review"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/internal/fieldmanager"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const pluginName = "AdmissionPolicies"

// New makes the plugin that evaluates policies. c is a client in the server's process that may read policies, their bindings and parameters, and
// namespaces. The plugin belongs near the end of the chain, before that of webhooks.
func New(c client.Client) admission.Plugin {
	p := &plugin{c: c, policies: follow(c), strict: review.NewStrictLanguage(), merger: merger{managers: map[schema.GroupVersionKind]managed{}}}
	return admission.Plugin{Name: pluginName, Mutate: p.mutate, Validate: p.validate, Call: p.validate}
}

type plugin struct {
	c        client.Client
	policies *policies
	strict   *review.Language // for new expressions
	merger   merger
}

// merger merges configurations into objects, by what it has learned of their kinds.
type merger struct {
	mu       sync.Mutex
	managers map[schema.GroupVersionKind]managed
}

type managed struct {
	kind *kind.Kind
	*fieldmanager.Manager
}

func (m *merger) merge(k *kind.Kind, obj kind.Instance, configuration map[string]any) (kind.Instance, error) {
	// kube-apiserver looks for the schema in the OpenAPI document of the kind's group, which lacks these kinds.
	switch gvk := k.GroupVersionKind(); gvk.GroupKind().String() {
	case "Scale.autoscaling", "Eviction.policy", "TokenRequest.authentication.k8s.io":
		return nil, fmt.Errorf("failed to convert patch object to typed object: no corresponding type for %v", gvk)
	}
	m.mu.Lock()
	known, ok := m.managers[k.GroupVersionKind()]
	if !ok || k.IsDynamic() && known.kind != k { // a custom resource whose schema may be another one now
		known = managed{k, fieldmanager.New(func() []*kind.Kind { return []*kind.Kind{k} })}
		m.managers[k.GroupVersionKind()] = known
	}
	m.mu.Unlock()
	return known.Merge(known.kind, obj, configuration)
}
