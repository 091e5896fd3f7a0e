package fieldmanager

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/internal/jsonvalue"
	"github.com/keelson-dev/keelson/apiserver/internal/objectmeta"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// customWrite is one write to a custom resource on the fast path, which has the same outcome as structured-merge-diff. It covers
// objects whose managed fields are all of the request's version, and applies that remove nothing and conflict with no other manager.
type customWrite struct {
	comparison
	types   *types
	mine    metav1.ManagedFieldsEntry // without time and fields
	live    map[string]any            // without managed fields
	entries []metav1.ManagedFieldsEntry
	sets    []*tree // of entries
}

// customWrite starts a write over live, which is nil for a new object. It returns nil if the fast path does not apply; otherwise
// the caller must call done.
func (m *Manager) customWrite(k *kind.Kind, live kind.Instance, mine metav1.ManagedFieldsEntry) *customWrite {
	if k.Custom == nil {
		return nil
	}
	t, err := m.typesOf(k)
	if err != nil || t.layout == nil || t.layout.atomicMap {
		return nil
	}
	if live == nil {
		live = k.New()
	}
	mine.APIVersion, mine.FieldsType = k.APIVersion(), "FieldsV1"
	w := &customWrite{comparison: comparison{trees: t.sets.trees()}, types: t, mine: mine, live: withoutEntries(live), entries: objectmeta.ManagedFields(live)}
	ok := w.live != nil && t.layout.fits(w.live)
	for _, e := range w.entries {
		set, err := parse(rawOf(e), w.trees)
		ok = ok && err == nil && e.APIVersion == mine.APIVersion && e.FieldsType == mine.FieldsType && len(set.below) > 0 && t.layout.describes(set)
		w.sets = append(w.sets, set)
	}
	if !ok {
		w.done()
		return nil
	}
	return w
}

func (w *customWrite) done() { w.types.sets.done(w.trees) }

// withoutEntries returns an unstructured object's content without managed fields. It shares everything below metadata.
func withoutEntries(obj kind.Instance) map[string]any {
	u, ok := kind.Shallow(obj).(*unstructured.Unstructured)
	if !ok {
		return nil
	}
	u.SetManagedFields(nil)
	return u.Object
}

// ownable removes from a set of an object's fields those that the write may not own. It agrees with filterOf.
func (w *customWrite) ownable(set *tree) *tree {
	if set == nil {
		return w.trees.make("")
	}
	set.below = slices.DeleteFunc(set.below, func(t *tree) bool {
		switch name, _ := cutField(t.element); name {
		case "metadata":
			t.member = false
			t.below = slices.DeleteFunc(t.below, func(b *tree) bool { name, _ := cutField(b.element); return unmanaged(name) })
			return w.mine.Subresource == subStatus
		case "spec":
			return w.mine.Subresource == subStatus
		case "status":
			return w.mine.Subresource == "" && w.types.kind.Status
		default:
			return name == "apiVersion" || name == "kind"
		}
	})
	return set
}

// quickUpdate is Update for a custom resource. It returns false, and changes nothing, if the fast path does not apply.
func (m *Manager) quickUpdate(k *kind.Kind, subresource string, live, obj kind.Instance, manager string) bool {
	w := m.customWrite(k, live, metav1.ManagedFieldsEntry{Manager: manager, Operation: metav1.ManagedFieldsOperationUpdate, Subresource: subresource})
	if w == nil {
		return false
	}
	defer w.done()
	now := withoutEntries(obj)
	if sent := rawEntries(obj); subresource == "" && sent != nil && !jsonvalue.Equal(sent, rawEntries(live)) {
		return false
	}
	untracked := live != nil && len(w.entries) == 0
	if untracked || now == nil || !w.types.layout.fits(now) {
		return false
	}
	changed := w.ownable(w.json(w.types.layout, "", w.live, now))
	if w.strange {
		return false
	}
	var gone *tree
	if w.gone {
		gone = changed.removed()
	}
	out, ok := revised(w.entries, w.mine, changed, gone, w.types.sets, w.trees)
	if ok {
		setEntries(obj, out)
	}
	return ok
}

func setEntries(obj kind.Instance, entries []metav1.ManagedFieldsEntry) {
	if len(entries) == 0 {
		entries = nil
	}
	objectmeta.SetManagedFields(obj, entries)
}

// rawEntries returns an unstructured object's managed fields as JSON, or nil.
func rawEntries(obj kind.Instance) any {
	u, ok := obj.(*unstructured.Unstructured)
	if !ok {
		return nil
	}
	meta, _ := u.Object["metadata"].(map[string]any)
	return meta["managedFields"]
}

// quickApply is Apply for a custom resource. It returns nil if the fast path does not apply.
func (m *Manager) quickApply(k *kind.Kind, subresource string, live kind.Instance, configuration map[string]any, manager string) kind.Instance {
	w := m.customWrite(k, live, metav1.ManagedFieldsEntry{Manager: manager, Operation: metav1.ManagedFieldsOperationApply, Subresource: subresource})
	if w == nil {
		return nil
	}
	defer w.done()
	l, config := w.types.layout, &unstructured.Unstructured{Object: configuration}
	isNew := len(w.live) == len([]string{"apiVersion", "kind"})
	untracked := len(w.entries) == 0 && !isNew
	needsGeneralPath := untracked || config.GroupVersionKind() != k.GroupVersionKind() || rawEntries(config) != nil ||
		!l.fits(configuration) || l.hasNull(configuration)
	if needsGeneralPath {
		return nil
	}
	merged, _ := w.merged(l, w.live, configuration).(map[string]any)
	if w.strange {
		return nil
	}
	result := &unstructured.Unstructured{Object: merged}
	if manager == "kubectl" && result.GetAnnotations()[corev1.LastAppliedConfigAnnotation] != "" {
		return nil
	}
	owned, difference := w.ownable(w.specified(l, "", configuration)), w.json(l, "", w.live, merged)
	differs := difference != nil
	entries, ok := w.applied(owned, w.ownable(difference), differs)
	if !ok {
		return nil
	}
	if !differs {
		result.Object = w.live
	}
	obj := k.Copy(result)
	if differs && k.Default != nil {
		k.Default(obj)
	}
	setEntries(obj, entries)
	return obj
}

// applied returns the entries after an apply that owns some fields and has changed some, or false if it takes or drops any.
func (w *customWrite) applied(owned, changed *tree, differs bool) ([]metav1.ManagedFieldsEntry, bool) {
	if w.strange || w.gone {
		return nil, false
	}
	mine := w.mine
	out := make([]metav1.ManagedFieldsEntry, 0, len(w.entries)+1)
	for i, e := range w.entries {
		isMine := e.Manager == mine.Manager && e.Operation == mine.Operation && e.Subresource == mine.Subresource
		switch {
		case isMine && owned.holds(w.sets[i]):
			mine.Time = e.Time
		case isMine, w.sets[i].meets(changed):
			return nil, false
		default:
			out = append(out, e)
		}
	}
	if differs {
		mine.Time = now()
	}
	if !owned.empty() {
		owned.sort()
		mine.FieldsV1 = w.types.sets.write(owned, w.trees)
		out = append(out, mine)
	}
	slices.SortStableFunc(out, compareEntries)
	return out, true
}
