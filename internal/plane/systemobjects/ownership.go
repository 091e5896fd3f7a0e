package systemobjects

import (
	"context"
	"encoding/json"
	"path"
	"reflect"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// declarationsPrefix is followed by an object's resource, namespace and name. The value is a declaration.
const declarationsPrefix = "/keelson/manifest/objects/"

// declaration is the set of fields that the last manifest has declared in an object. The object's managed fields do not suffice for that:
// they pass a field on to any client that changes it.
type declaration struct {
	UID        types.UID `json:"uid"`
	APIVersion string    `json:"apiVersion"`
	Fields     fieldSet  `json:"fields"`
}

func (o manifestObject) declarationKey() string {
	return declarationsPrefix + path.Join(o.kind.String(), o.namespace, o.name)
}

// declared returns the fields that an earlier manifest has declared in an object. They are empty if the object has not been in a manifest.
func (a *applier) declared(ctx context.Context, o manifestObject, live kind.Instance) (declaration, error) {
	d := declaration{UID: live.GetUID(), APIVersion: o.kind.APIVersion(), Fields: fieldSet{}}
	owners, err := ownersOf(live)
	if err != nil {
		return d, err
	}
	var last declaration
	found, err := a.load(ctx, o.declarationKey(), &last)
	if err != nil {
		return d, err
	}
	isReplacement := isRBAC(o.kind) && live.GetLabels()[manifestLabel] == "true" // as after kubectl replace --force
	recorded := found && (last.UID == d.UID || isReplacement)
	entry, applied := manifestOwner(owners)
	if recorded {
		d.APIVersion = last.APIVersion
		d.Fields.add(last.Fields)
	}
	if applied {
		d.APIVersion = entry.APIVersion
		d.Fields.add(entry.Fields)
	}
	if applied && !recorded && isRBAC(o.kind) {
		leftovers, err := a.leftoverGrants(ctx, live, owners)
		if err != nil {
			return d, err
		}
		d.Fields.add(leftovers)
	}
	return d, nil
}

// own makes the manifest the only owner of some fields, and records them. Server-side apply removes no field that has another owner.
// A field that was written through a subresource keeps that owner, so that an autoscaler can take over spec.replicas.
func (a *applier) own(ctx context.Context, o manifestObject, live kind.Instance, d declaration) error {
	owners, err := ownersOf(live)
	if err != nil {
		return err
	}
	entry, _ := manifestOwner(owners)
	changed := len(d.Fields) > 0 && !reflect.DeepEqual(entry.Fields, d.Fields)
	entry.Manager, entry.Operation, entry.FieldsType = manifestManager, metav1.ManagedFieldsOperationApply, "FieldsV1"
	entry.APIVersion, entry.Fields = d.APIVersion, d.Fields
	next := []owner{entry}
	for _, other := range owners {
		if other.isManifest() {
			continue
		}
		if other.Subresource == "" && other.Fields.remove(d.Fields) {
			changed = true
		}
		if len(other.Fields) > 0 {
			next = append(next, other)
		}
	}
	if changed {
		metadata := map[string]any{"resourceVersion": live.GetResourceVersion(), "managedFields": next}
		if _, err := a.merge(ctx, o, map[string]any{"metadata": metadata}); err != nil {
			return err
		}
	}
	return a.save(ctx, o.declarationKey(), d)
}

// ownApplied calls own for the fields of the apply that has returned stored.
func (a *applier) ownApplied(ctx context.Context, o manifestObject, stored kind.Instance) error {
	owners, err := ownersOf(stored)
	if err != nil {
		return err
	}
	entry, _ := manifestOwner(owners)
	a.warnOfUndeclaredGrants(o, stored, entry.Fields)
	return a.own(ctx, o, stored, declaration{UID: stored.GetUID(), APIVersion: o.kind.APIVersion(), Fields: entry.Fields})
}

func (a *applier) merge(ctx context.Context, o manifestObject, patch map[string]any) (kind.Instance, error) {
	data, err := json.Marshal(patch)
	if err != nil {
		return nil, err
	}
	return a.objects(o.kind).Patch(ctx, o.namespace, o.name, types.MergePatchType, data)
}
