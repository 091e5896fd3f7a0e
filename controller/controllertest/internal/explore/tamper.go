package explore

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
)

// touchedKey is the annotation, label or finalizer of another client. It is never compared.
const touchedKey = "explore.keelson.dev/touched"

// maxEdits bounds the fields of one object that are changed, each in a run of its own.
const maxEdits = 2

// tamperings lists the changes and deletions of owned objects after step i. A step in which the controller has not
// written is left out: the previous one stands for it.
func (r *Run) tamperings(i int) []fault {
	s := r.steps[i]
	if !slices.ContainsFunc(s.writes, func(w *write) bool { return w.actor == byProcess }) {
		return nil
	}
	var out []fault
	owned := r.owned(s.rest)
	for _, name := range slices.Sorted(maps.Keys(owned)) {
		if !slices.Contains(owned[name].api.GetFinalizers(), "kubernetes.io/pvc-protection") { // which holds it while a pod uses it
			out = append(out, fault{deleteOwned, i, i, name})
		}
		edits := slices.Sorted(maps.Keys(r.edits(name, i)))
		for _, pointer := range edits[:min(len(edits), maxEdits)] {
			out = append(out, fault{changeOwned, i, i, name + " " + pointer})
		}
	}
	return out
}

// owned returns the objects that the controller has created with an owner, one for each name. Those that are being
// deleted or have finished, or whose owner is or has, are left out.
func (r *Run) owned(s *snapshot) map[string]*object {
	ending := r.finishedTasks(s)
	for _, o := range s.objects {
		ending[o.uid] = ending[o.uid] || o.terminating()
	}
	out := map[string]*object{}
	for _, o := range s.objects {
		b := r.births[o.uid]
		isChild := o.api != nil && b != nil && b.actor == byProcess
		if !isChild || ending[o.uid] {
			continue
		}
		if owners := o.api.GetOwnerReferences(); len(owners) > 0 && !ending[string(owners[0].UID)] && !r.ignored(r.nameOf(o.id), "") {
			out[r.nameOf(o.id)] = o
		}
	}
	return out
}

// edits returns the fields of an object that the controller has updated up to step i, as JSON pointers with the value
// before the last update. Only these are known to be valid values of fields that the controller manages.
func (r *Run) edits(name string, i int) map[string]any {
	out := map[string]any{}
	for _, s := range r.steps[:i+1] {
		for _, w := range s.writes {
			isProcessUpdate := w.actor == byProcess && w.subresource == "" && w.isUpdate()
			if !isProcessUpdate || r.nameOf(w.id) != name {
				continue
			}
			after := treeOf(w.kind, w.new)
			for field, before := range treeOf(w.kind, w.old) {
				if field != "metadata" && field != "status" {
					replaced("/"+field, before, after[field], out)
				}
			}
		}
	}
	return out
}

// replaced collects the scalar values that differ between two JSON trees.
func replaced(pointer string, before, after any, out map[string]any) {
	switch b := before.(type) {
	case map[string]any:
		a, _ := after.(map[string]any)
		for key, value := range b {
			replaced(pointer+"/"+strings.NewReplacer("~", "~0", "/", "~1").Replace(key), value, a[key], out)
		}
	case []any:
		a, _ := after.([]any)
		for i := range min(len(a), len(b)) {
			replaced(fmt.Sprintf("%s/%d", pointer, i), b[i], a[i], out)
		}
	default:
		isReplaced := before != nil && after != nil && before != after
		if isReplaced && !isTime(fmt.Sprint(before)) {
			out[pointer] = before
		}
	}
}

// tamper deletes or changes objects. It reports whether that was possible.
func (r *Run) tamper(f fault, s *snapshot) bool {
	switch f.class {
	case podUnready:
		return r.failPods(s)
	case podReplaced:
		return r.replacePod(f.target, s)
	case podTerminating:
		return r.terminatePod(f, s)
	case nodeLost:
		return r.loseNode(strings.TrimPrefix(f.target, "Node "), s)
	case foreignLabel, foreignFinalizer:
		return r.addForeign(f, s)
	}
	name, pointer, _ := strings.Cut(f.target, " /")
	r.mu.Lock()
	o, value := r.owned(s)[name], r.edits(name, f.step)["/"+pointer]
	r.mu.Unlock()
	if o == nil {
		return false
	}
	req := &client.Request{Verb: client.Delete, Kind: o.apiKind, Namespace: o.namespace, Name: o.name}
	if f.class == changeOwned {
		if text, ok := value.(string); ok && o.kind == "Secret" && strings.HasPrefix(pointer, "data/") {
			value = []byte(text) // which is encoded in base64
		}
		patch, err := json.Marshal([]map[string]any{{"op": "replace", "path": "/" + pointer, "value": value}})
		if err != nil || value == nil {
			return false
		}
		req.Verb, req.PatchType, req.PatchData = client.Patch, types.JSONPatchType, patch
	}
	_, err := r.clientFor(authn.System(intruder)).Do(r.ctx, req)
	return err == nil
}

// touch changes the object of a request, as another client would. A controller may rely on the watch event that follows
// a conflict, so a conflict is never injected without a change.
func (r *Run) touch(req *client.Request) {
	// If the object is missing, or the change is rejected, the request proceeds undisturbed.
	_, _ = r.clientFor(authn.System(intruder)).Do(r.ctx, &client.Request{
		Verb: client.Patch, Kind: req.Kind, Namespace: req.Namespace, Name: nameIn(req), PatchType: types.MergePatchType,
		PatchData: fmt.Appendf(nil, `{"metadata":{"annotations":{%q:"%d"}}}`, touchedKey, r.progress.Load()),
	})
}
