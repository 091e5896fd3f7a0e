package systemobjects

import (
	"encoding/json"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// fieldSet is a set of fields in the format FieldsV1 of metadata.managedFields. A node is a member if it has no children, or the child ".".
type fieldSet map[string]fieldSet

// add inserts the members of other, and shares no memory with it.
func (s fieldSet) add(other fieldSet) {
	for key, children := range other {
		if s[key] == nil {
			s[key] = fieldSet{}
		}
		s[key].add(children)
	}
}

// remove deletes the members of other, and reports whether it found any. It also deletes a parent that loses its last child, since that
// would keep an empty struct in the object.
func (s fieldSet) remove(other fieldSet) (found bool) {
	for key, children := range other {
		own, ok := s[key]
		if !ok {
			continue
		}
		found = own.remove(children) || found
		if _, self := own["."]; len(own) == 0 || (self && len(own) == 1) {
			delete(s, key)
			found = true
		}
	}
	return found
}

// owner is an entry of metadata.managedFields whose fields are decoded.
type owner struct {
	metav1.ManagedFieldsEntry
	Fields fieldSet `json:"fieldsV1"`
}

func (o owner) isManifest() bool {
	return o.Manager == manifestManager && o.Operation == metav1.ManagedFieldsOperationApply
}

func ownersOf(obj kind.Instance) (owners []owner, err error) {
	data, err := json.Marshal(obj.GetManagedFields())
	if err == nil {
		err = json.Unmarshal(data, &owners)
	}
	return owners, err
}

// manifestOwner returns the manifest's entry, if there is one.
func manifestOwner(owners []owner) (_ owner, found bool) {
	if i := slices.IndexFunc(owners, owner.isManifest); i >= 0 {
		return owners[i], true
	}
	return owner{}, false
}
