package agent

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// statusManager owns the fields of Config.Object's status. The agent's other writes have the manager keelson-agent.
const statusManager = "keelson-agent-registration"

// prepareStatus returns the request that applies the status of Config.Object. Fields that an earlier start reported and this one does not
// are removed, by a separate write if the request cannot do that.
func (a *Agent) prepareStatus(ctx context.Context, stored kind.Instance) (*client.Request, error) {
	var object struct {
		Status map[string]any `json:"status"`
	}
	data, err := json.Marshal(a.cfg.Object)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber() // a float64 would round large integers
	if err := decoder.Decode(&object); err != nil {
		return nil, err
	}
	applied := map[string]any{"apiVersion": a.cfg.Kind.APIVersion(), "kind": a.cfg.Kind.Name, "metadata": map[string]any{"name": a.id.Name}}
	if len(object.Status) > 0 {
		applied["status"] = object.Status
	}
	withdrawn, err := sharedFieldsToWithdraw(stored, applied)
	if err != nil {
		return nil, fmt.Errorf("read the managedFields of the agent's object: %w", err)
	}
	if len(withdrawn) > 0 {
		request, err := a.statusPatch(types.MergePatchType, withdrawn)
		if err == nil {
			_, err = a.Client().Do(ctx, request)
		}
		if err != nil {
			return nil, err
		}
	}
	return a.statusPatch(types.ApplyPatchType, applied)
}

func (a *Agent) statusPatch(patchType types.PatchType, patch map[string]any) (*client.Request, error) {
	data, err := json.Marshal(patch)
	return &client.Request{
		Verb: client.Patch, Kind: a.cfg.Kind, Subresource: "status", Name: a.id.Name, PatchType: patchType, PatchData: data,
		FieldManager: statusManager, Force: patchType == types.ApplyPatchType,
	}, err
}

// sharedFieldsToWithdraw returns a merge patch that removes the fields that were applied before, are not applied now, and are
// also owned by the manager keelson-agent. Release e733163 reported the status as that manager, and an apply removes no field
// that has a second owner.
func sharedFieldsToWithdraw(stored kind.Instance, applied map[string]any) (map[string]any, error) {
	owned := map[string]*fieldpath.Set{statusManager: {}, "keelson-agent": {}}
	for _, entry := range stored.GetManagedFields() {
		if before := owned[entry.Manager]; before != nil && entry.Subresource == "status" && entry.FieldsV1 != nil {
			var fields fieldpath.Set
			if err := fields.FromJSON(entry.FieldsV1.GetRawReader()); err != nil {
				return nil, err
			}
			owned[entry.Manager] = before.Union(&fields)
		}
	}
	patch := map[string]any{}
	for path := range owned[statusManager].Intersection(owned["keelson-agent"].Leaves()).All() {
		var names []string
		for _, element := range path {
			if element.FieldName == nil { // an element of a list, which a merge patch can only replace as a whole
				break
			}
			names = append(names, *element.FieldName)
		}
		if _, found, _ := unstructured.NestedFieldNoCopy(applied, names...); !found && len(names) == len(path) {
			if err := unstructured.SetNestedField(patch, nil, names...); err != nil {
				return nil, err
			}
		}
	}
	return patch, nil
}
