package policyquirk

import (
	"context"
	"fmt"
	"reflect"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

type enabled struct{}

// Enable returns p with the bug if p is the plugin of admission policies, and p itself otherwise.
func Enable(p admission.Plugin) admission.Plugin {
	if mutate := p.Mutate; mutate != nil && p.Name == "AdmissionPolicies" {
		p.Mutate = func(ctx context.Context, r *admission.Request) error {
			return mutate(context.WithValue(ctx, enabled{}, true), r)
		}
	}
	return p
}

// Check returns kube-apiserver's error for a mutation of an object of the kind matched in a request for the kind requested.
// It returns nil unless ctx comes from a plugin that [Enable] has returned.
func Check(ctx context.Context, matched, requested *kind.Kind) error {
	if matched.GroupVersionKind() == requested.GroupVersionKind() || ctx.Value(enabled{}) == nil {
		return nil
	}
	from, to := reflect.TypeOf(matched.New()).Elem(), reflect.TypeOf(requested.New()).Elem()
	switch {
	case !strings.HasPrefix(from.PkgPath(), "k8s.io/api/"): // a custom resource
		return nil
	case matched.Group != requested.Group:
		const scheme = "pkg/runtime/scheme.go:111"
		return fmt.Errorf("%v is not suitable for converting to %q in scheme %q", from, requested.GroupVersionKind().GroupVersion(), scheme)
	}
	return fmt.Errorf("converting (%v) to (%v): unknown conversion", from, to)
}
