package managertest

import (
	"maps"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
)

// schemas spares the runs of an exploration the decoding, validation and storing of large CRDs. The first run installs them as they are.
// Later runs store them without schemas, and serve their kinds with those of the first. If a run reads or writes a CRD, all are installed
// as they are from then on.
type schemas struct {
	run      *explore.Run
	stripped syncmap.Map // the names of the CRDs that this run has stored without schemas
}

// installed is a CRD as the first run has installed it. The kinds have compiled their schemas and rules by the end of that run.
type installed struct {
	versions []crd.DefinitionVersion
	kinds    []*kind.Kind
}

type installedKey struct{ name string }

func (s *schemas) installed(name string) *installed {
	value, _ := s.run.Shared().Load(installedKey{name})
	found, _ := value.(*installed)
	return found
}

// strip returns the form in which this run stores a CRD.
func (s *schemas) strip(obj *unstructured.Unstructured) *unstructured.Unstructured {
	if s.installed(obj.GetName()) == nil || s.run.Uses(crd.Type().Kind().GroupResource()) {
		return obj
	}
	s.stripped.Store(obj.GetName(), true)
	spec, _ := obj.Object["spec"].(map[string]any)
	versions, _ := spec["versions"].([]any)
	out := &unstructured.Unstructured{Object: maps.Clone(obj.Object)}
	spec, versions = maps.Clone(spec), slices.Clone(versions)
	for i, item := range versions {
		version, _ := item.(map[string]any) // the API server has accepted it
		version = maps.Clone(version)
		anything := map[string]any{"type": "object", "x-kubernetes-preserve-unknown-fields": true}
		version["schema"] = map[string]any{"openAPIV3Schema": anything}
		delete(version, "selectableFields") // these must be in the schema
		versions[i] = version
	}
	spec["versions"], out.Object["spec"] = versions, spec
	return out
}

// serve makes an API server restore the schemas that strip has removed.
func (s *schemas) serve(cfg *apiserver.Config) {
	if cfg.Definitions == nil {
		return
	}
	definitions, kindsOf := *cfg.Definitions, cfg.Definitions.Kinds
	cfg.Definitions = &definitions
	definitions.Kinds = func(obj kind.Instance) ([]*kind.Kind, error) {
		d := *obj.(*crd.CustomResourceDefinition)
		isUsual := crd.InForce(&d) && d.DeletionTimestamp == nil
		if _, ok := s.stripped.Load(d.Name); !ok {
			kinds, err := kindsOf(obj)
			if err == nil && isUsual {
				s.run.Shared().LoadOrStore(installedKey{d.Name}, &installed{d.Spec.Versions, kinds})
			}
			return kinds, err
		}
		first := s.installed(d.Name)
		if isUsual && d.Spec.Conversion.Strategy != crd.WebhookConverter { // a webhook belongs to one run
			return first.kinds, nil
		}
		d.Spec.Versions = first.versions
		return kindsOf(&d)
	}
}
