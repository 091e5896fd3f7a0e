package fieldmanager

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
	"sigs.k8s.io/structured-merge-diff/v6/merge"
)

const fieldsV1 = "FieldsV1"

// ownership is metadata.managedFields as structured-merge-diff takes it. Both maps are keyed by ownerKey. A time may outlive its
// fields, and fields may have no time.
type ownership struct {
	fields fieldpath.ManagedFields
	times  map[string]*metav1.Time
}

func newOwnership() *ownership {
	return &ownership{fields: fieldpath.ManagedFields{}, times: map[string]*metav1.Time{}}
}

// ownerKey identifies the owner of an entry. An applier is one owner in all versions, and an updater is one in each.
// The key is JSON because kube-apiserver orders owners by that text, in conflicts and when it merges old entries.
func ownerKey(e metav1.ManagedFieldsEntry) string {
	owner := metav1.ManagedFieldsEntry{Manager: e.Manager, Operation: e.Operation, Subresource: e.Subresource}
	if e.Operation != metav1.ManagedFieldsOperationApply {
		owner.APIVersion = e.APIVersion
	}
	key, _ := json.Marshal(&owner) // Strings always encode.
	return string(key)
}

// ownerOf is the inverse of ownerKey.
func ownerOf(key string) (owner metav1.ManagedFieldsEntry) {
	_ = json.Unmarshal([]byte(key), &owner) // The key comes from ownerKey.
	return owner
}

// decodeOwnership reads entries. Of two with the same owner, the later one counts. The error texts are kube-apiserver's.
func decodeOwnership(entries []metav1.ManagedFieldsEntry) (*ownership, error) {
	o := newOwnership()
	for i, e := range entries {
		applied := e.Operation == metav1.ManagedFieldsOperationApply
		switch {
		case !applied && e.Operation != metav1.ManagedFieldsOperationUpdate:
			return nil, errors.New("operation must be `Apply` or `Update`")
		case e.APIVersion == "":
			return nil, errors.New("apiVersion must not be empty")
		case e.FieldsType == "":
			return nil, fmt.Errorf("missing fieldsType in managed fields entry %d", i)
		case e.FieldsType != fieldsV1:
			return nil, fmt.Errorf("invalid fieldsType %q in managed fields entry %d", e.FieldsType, i)
		}
		set := fieldpath.NewSet()
		if e.FieldsV1 != nil {
			if err := set.FromJSON(e.FieldsV1.GetRawReader()); err != nil {
				return nil, fmt.Errorf("error decoding versioned set from %v: error decoding set: %w", e, err)
			}
		}
		key := ownerKey(e)
		o.fields[key] = fieldpath.NewVersionedSet(set, fieldpath.APIVersion(e.APIVersion), applied)
		o.times[key] = e.Time
	}
	return o, nil
}

// encode returns the entries in their stored order, or nil if there are none.
func (o *ownership) encode() ([]metav1.ManagedFieldsEntry, error) {
	var entries []metav1.ManagedFieldsEntry
	for key, owned := range o.fields {
		raw, err := owned.Set().ToJSON()
		if err != nil {
			return nil, fmt.Errorf("failed to encode managed fields: %w", err)
		}
		e := ownerOf(key)
		if owned.Applied() {
			e.Operation = metav1.ManagedFieldsOperationApply
		}
		e.APIVersion, e.Time = string(owned.APIVersion()), o.times[key]
		e.FieldsType, e.FieldsV1 = fieldsV1, newFields(raw)
		entries = append(entries, e)
	}
	slices.SortFunc(entries, compareEntries)
	return entries, nil
}

// release takes paths away from an owner, and removes an owner that has nothing left.
func (o *ownership) release(key string, paths *fieldpath.Set) {
	owned, ok := o.fields[key]
	if !ok {
		return
	}
	if rest := owned.Set().Difference(paths); rest.Empty() {
		delete(o.fields, key)
	} else {
		o.fields[key] = fieldpath.NewVersionedSet(rest, owned.APIVersion(), owned.Applied())
	}
}

// absorb adds the fields of one owner to those of another, and removes the first.
func (o *ownership) absorb(into, from string) {
	moved := o.fields[from]
	if had, ok := o.fields[into]; ok {
		moved = fieldpath.NewVersionedSet(moved.Set().Union(had.Set()), moved.APIVersion(), moved.Applied())
	}
	o.fields[into] = moved
	delete(o.fields, from)
}

// capUpdaters merges the oldest updaters into one owner for each version, until no more than maxUpdateManagers remain.
func (o *ownership) capUpdaters() {
	updaters := slices.Collect(maps.Keys(o.fields))
	updaters = slices.DeleteFunc(updaters, func(key string) bool { return o.fields[key].Applied() })
	slices.SortFunc(updaters, func(a, b string) int {
		return cmp.Or(cmp.Compare(seconds(o.times[a]), seconds(o.times[b])), cmp.Compare(a, b))
	})
	excess := len(updaters) - maxUpdateManagers
	oldest := map[fieldpath.APIVersion]string{}
	for _, key := range updaters {
		if excess <= 0 {
			return
		}
		version := o.fields[key].APIVersion()
		first, seen := oldest[version]
		if !seen { // Renaming one owner would save nothing.
			oldest[version] = key
			continue
		}
		bucket := ownerKey(metav1.ManagedFieldsEntry{
			Manager: "ancient-changes", Operation: metav1.ManagedFieldsOperationUpdate, APIVersion: string(version),
		})
		if _, ok := o.fields[bucket]; !ok {
			o.absorb(bucket, first)
		}
		o.absorb(bucket, key)
		o.times[bucket] = o.times[key]
		excess--
	}
}

// conflictError is the response to an apply that would change the fields of other owners.
func conflictError(conflicts merge.Conflicts) error {
	var causes []metav1.StatusCause
	paths := map[string][]string{}
	for _, c := range conflicts {
		path := c.Path.String()
		message := "conflict with " + describeOwner(c.Manager)
		causes = append(causes, metav1.StatusCause{Type: metav1.CauseTypeFieldManagerConflict, Message: message, Field: path})
		paths[c.Manager] = append(paths[c.Manager], path)
	}
	if len(causes) == 1 {
		return apierrors.NewApplyConflict(causes, fmt.Sprintf("Apply failed with 1 conflict: %s: %s", causes[0].Message, causes[0].Field))
	}
	var sections []string
	for _, key := range slices.Sorted(maps.Keys(paths)) {
		sections = append(sections, fmt.Sprintf("conflicts with %s:\n- %s", describeOwner(key), strings.Join(paths[key], "\n- ")))
	}
	return apierrors.NewApplyConflict(causes, fmt.Sprintf("Apply failed with %d conflicts: %s", len(causes), strings.Join(sections, "\n")))
}

func describeOwner(key string) string {
	owner := ownerOf(key)
	text := fmt.Sprintf("%q", owner.Manager)
	if owner.Subresource != "" {
		text += fmt.Sprintf(" with subresource %q", owner.Subresource)
	}
	if owner.Operation == metav1.ManagedFieldsOperationUpdate {
		text += " using " + owner.APIVersion
	}
	return text
}
