package crd

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/private"
)

// Type is the kind of definitions, with its behaviour.
func Type() kind.Type[*CustomResourceDefinition] {
	env := sync.OnceValues(expr.NewStrictEnv) // when the first rule is written
	t := kind.Must(kind.Describe[*CustomResourceDefinition](kind.Kind{
		Group: Group, Version: servedVersion, Name: "CustomResourceDefinition", ShortNames: []string{"crd", "crds"}, Categories: []string{"api-extensions"},
	}))
	return t.With(kind.Strategy{
		Status: true, StatusMetadata: kind.MetadataAll,
		Default: func(obj kind.Instance) { setDefaults(obj.(*CustomResourceDefinition)) },
		Prepare: func(obj, old kind.Instance) { prepare(obj.(*CustomResourceDefinition), definitionOf(old)) },
		Validate: func(obj, old kind.Instance) field.ErrorList {
			return validateDefinition(env, obj.(*CustomResourceDefinition), definitionOf(old))
		},
		ValidateStatus: func(obj, _ kind.Instance) field.ErrorList {
			return validateNames(&obj.(*CustomResourceDefinition).Status.AcceptedNames, field.NewPath("status", "acceptedNames"))
		},
		Warnings: func(obj, old kind.Instance) []string {
			return schemaWarnings(obj.(*CustomResourceDefinition), definitionOf(old))
		},
		Terminate:    func(obj kind.Instance) { terminate(obj.(*CustomResourceDefinition)) },
		Columns:      definitionColumns(),
		NeedsVersion: true,
	})
}

func definitionOf(obj kind.Instance) *CustomResourceDefinition {
	d, _ := obj.(*CustomResourceDefinition)
	return d
}

func setDefaults(d *CustomResourceDefinition) {
	n := &d.Spec.Names
	if n.Singular == "" {
		n.Singular = lower(n.Kind)
	}
	if n.ListKind == "" && n.Kind != "" {
		n.ListKind = n.Kind + "List"
	}
	if d.Spec.Conversion == nil {
		d.Spec.Conversion = &Conversion{Strategy: NoneConverter}
	}
	if w := d.Spec.Conversion.Webhook; w != nil && w.ClientConfig == nil && len(w.ConversionReviewVersions) == 0 {
		d.Spec.Conversion.Webhook = nil
	} else if w != nil && w.ClientConfig != nil && w.ClientConfig.Service != nil && w.ClientConfig.Service.Port == nil {
		port := int32(443)
		w.ClientConfig.Service.Port = &port
	}
	if len(d.Status.StoredVersions) == 0 {
		if v := d.Spec.storage(); v != nil {
			d.Status.StoredVersions = []string{v.Name}
		}
	}
}

// prepare notes the version that objects are stored in from now on: it may not be removed before its objects are.
func prepare(d, old *CustomResourceDefinition) {
	if old == nil {
		d.Status = Status{}
	}
	for _, v := range d.Spec.Versions {
		if v.Schema != nil && v.Schema.OpenAPIV3Schema != nil {
			coerceDefaults(v.Schema.OpenAPIV3Schema)
		}
	}
	if v := d.Spec.storage(); v != nil && !slices.Contains(d.Status.StoredVersions, v.Name) {
		d.Status.StoredVersions = append(slices.Clone(d.Status.StoredVersions), v.Name)
	}
}

func (s *Spec) storage() *DefinitionVersion {
	i := slices.IndexFunc(s.Versions, func(v DefinitionVersion) bool { return v.Storage })
	if i < 0 {
		return nil
	}
	return &s.Versions[i]
}

// terminate makes a deleted definition wait for its objects to go.
func terminate(d *CustomResourceDefinition) {
	if !slices.Contains(d.Finalizers, CleanupFinalizer) {
		d.Finalizers = append(slices.Clone(d.Finalizers), CleanupFinalizer)
	}
	setCondition(d, Condition{
		Type: Terminating, Status: metav1.ConditionTrue, Reason: "InstanceDeletionPending",
		Message: "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon",
	}, metav1.Now())
}

// Config says how webhooks of conversions are called.
type Config struct {
	// Hooks calls them. Nil reaches them by their URL, and Services by name, for who runs where such names resolve.
	Hooks *hook.Caller
	// Own are the kinds that the program serves itself. A definition that names one of them does not get its names, and its end is
	// not that of the objects. Nil means none.
	Own *kind.Set
}

// Kinds makes the kinds of definitions. It is what apiserver.Definitions wants of them.
type Kinds struct {
	cfg Config
	env func() (*expr.Env, error) // made when the first rule is evaluated

	privateKinds
}

type privateKinds = private.Fields[struct {
	// ShareSchemas keeps compiled schemas for later servers of the process. Set it before the first call of Of.
	// Hidden: it only speeds up the test kits, which start many servers.
	ShareSchemas bool
}]

// New makes a maker of kinds.
func New(cfg Config) *Kinds {
	if cfg.Hooks == nil {
		cfg.Hooks = hook.New(hook.Config{})
	}
	return &Kinds{cfg: cfg, env: sync.OnceValues(expr.NewEnv)}
}

// Of answers the kinds that a definition stands for, one for each served version; none before its names are accepted.
func (m *Kinds) Of(definition kind.Instance) ([]*kind.Kind, error) {
	d, ok := definition.(*CustomResourceDefinition)
	if !ok {
		return nil, fmt.Errorf("crd: the definition is a %T, must be a *CustomResourceDefinition", definition)
	}
	if !served(d) || m.own(d) != nil {
		return nil, nil
	}
	storage := d.Spec.storage()
	if storage == nil {
		return nil, errors.New("crd: no version is the stored one")
	}
	convert := converter{definition: d, cfg: m.cfg}
	stored, err := m.version(d, storage, nil)
	if err != nil {
		return nil, err
	}
	var out []*kind.Kind
	for i := range d.Spec.Versions {
		v := &d.Spec.Versions[i]
		if v == storage {
			if v.Served {
				out = append(out, stored)
			}
			continue
		}
		k, err := m.version(d, v, stored)
		if err != nil {
			return nil, err
		}
		k.Hub = &kind.Hub{Kind: stored, To: convert.to(stored), From: convert.to(k)}
		if v.Served {
			out = append(out, k)
		} else {
			stored.Former = append(stored.Former, k)
		}
	}
	if !storage.Served && d.DeletionTimestamp != nil {
		out = append(out, stored) // its objects are deleted in this version, which needs no conversion
	}
	return out, nil
}

// own is the kind of the program's that a definition names; nil means none.
func (m *Kinds) own(d *CustomResourceDefinition) *kind.Kind {
	if m.cfg.Own == nil {
		return nil
	}
	all := m.cfg.Own.All()
	i := slices.IndexFunc(all, func(k *kind.Kind) bool {
		return k.Group == d.Spec.Group && (k.Plural == d.Spec.Names.Plural || k.Name == d.Spec.Names.Kind)
	})
	if i < 0 {
		return nil
	}
	return all[i]
}

// Same reports whether two states of a definition stand for the same kinds.
func (m *Kinds) Same(a, b kind.Instance) bool {
	x, y := definitionOf(a), definitionOf(b)
	return x != nil && y != nil && served(x) == served(y) && InForce(x) == InForce(y) &&
		(x.DeletionTimestamp == nil) == (y.DeletionTimestamp == nil) &&
		x.UID == y.UID && equality.Semantic.DeepEqual(x.Spec, y.Spec) && equality.Semantic.DeepEqual(x.Status.AcceptedNames, y.Status.AcceptedNames)
}

func (m *Kinds) schema(v *DefinitionVersion) *compiledSchema {
	switch {
	case v.Schema == nil:
		return newCompiledSchema(m.env, nil)
	case private.Of(m).ShareSchemas:
		return sharedSchema(m.env, v.Schema.OpenAPIV3Schema)
	}
	return newCompiledSchema(m.env, v.Schema.OpenAPIV3Schema)
}

// version makes the kind of one version. What its schema takes is made ready when it is first needed. Stored is the kind of
// the storage version, or nil if v is that version.
func (m *Kinds) version(d *CustomResourceDefinition, v *DefinitionVersion, stored *kind.Kind) (*kind.Kind, error) {
	r := &resource{spec: &d.Spec, version: v, compiledSchema: m.schema(v)}
	if c := d.Spec.Conversion; stored != nil && (c == nil || c.Strategy != WebhookConverter) {
		r.storage = stored.Custom
	}
	names := d.Status.AcceptedNames
	t, err := kind.Dynamic(kind.Kind{
		Group: d.Spec.Group, Version: v.Name, Name: names.Kind, ListName: names.ListKind, Plural: names.Plural, Singular: names.Singular,
		ShortNames: names.ShortNames, Categories: names.Categories, Namespaced: d.Spec.Scope == NamespaceScoped,
		Schema: r.openAPI, Strategy: r.strategy(d),
		Custom: &kind.Custom{
			Convert: converter{definition: d, cfg: m.cfg}.one, Malformed: r.malformed, Ratcheted: r.ratcheted, Unscaled: r.unscaled,
			SchemaCost: r.schemaCost, Unlisted: !InForce(d),
		},
	})
	return t.Kind(), err
}
