package fieldmanager

import (
	"bytes"
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// asker stands for whoever made a change, while it is looked for. No manager has this name: it is no printable text.
const asker = "\x00"

// Writers tells who made now of before, which is nil when the object is new: the entries of now's managed fields that own what
// changed, or, when nothing but owners changed or fields went, those with another time. What a server does by itself has no writers.
func (m *Manager) Writers(ctx context.Context, k *kind.Kind, before, now kind.Instance) []metav1.ManagedFieldsEntry {
	entries := now.GetManagedFields()
	if before == nil {
		return entries
	}
	changed := changedFields(ctx, m, k, before, now)
	had := before.GetManagedFields()
	var owners, later []metav1.ManagedFieldsEntry
	for _, e := range entries {
		own := fieldpath.NewSet()
		if err := own.FromJSON(bytes.NewReader(rawOf(e))); err == nil && !own.Intersection(changed).Empty() {
			owners = append(owners, e)
		}
		if !wrote(had, e) {
			later = append(later, e)
		}
	}
	if !changed.Empty() {
		return owners
	}
	return later
}

// changedFields returns the fields that differ, in the object and its status. As a method, it would make every user of a Manager compile
// the generic types that a fieldpath.Set names.
func changedFields(ctx context.Context, m *Manager, k *kind.Kind, before, now kind.Instance) *fieldpath.Set {
	changed := fieldpath.NewSet()
	for _, subresource := range []string{"", subStatus} {
		probe := k.Copy(now)
		probe.SetManagedFields(copyEntries(before.GetManagedFields()))
		m.Update(ctx, k, subresource, before, probe, asker)
		for _, e := range probe.GetManagedFields() {
			fields := fieldpath.NewSet()
			if e.Manager == asker && fields.FromJSON(bytes.NewReader(rawOf(e))) == nil {
				changed = changed.Union(fields)
			}
		}
	}
	return changed
}

// wrote reports whether a manager has an entry of the same time.
func wrote(entries []metav1.ManagedFieldsEntry, e metav1.ManagedFieldsEntry) bool {
	for _, had := range entries {
		if had.Manager == e.Manager && had.Operation == e.Operation && had.Subresource == e.Subresource {
			return had.Time.Equal(e.Time)
		}
	}
	return false
}
