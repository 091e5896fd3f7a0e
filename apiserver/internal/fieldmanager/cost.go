package fieldmanager

import (
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	smdschema "sigs.k8s.io/structured-merge-diff/v6/schema"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// structured-merge-diff inserts the keys of a map and the items of a list one by one into sorted slices, so its time is quadratic in their
// number. These limits are for an object with one such map or list, and take a few seconds.
const (
	maxItems = 1 << 14
	maxKeys  = 3 * maxItems

	maxSteps     = maxKeys * maxKeys
	stepsPerItem = maxSteps / (maxItems * maxItems)
)

// checkSteps returns an error if structured-merge-diff would take too long for one of the objects.
func (m *Manager) checkSteps(k *kind.Kind, objects ...kind.Instance) error {
	t, err := m.typesOf(k)
	if err != nil {
		return apierrors.NewInternalError(err)
	}
	for _, obj := range objects {
		var content map[string]any
		if u, ok := obj.(*unstructured.Unstructured); ok {
			content = u.Object
		} else if message, ok := obj.(interface{ Size() int }); !ok || message.Size() > 2*maxItems {
			content, _ = k.EncodeMap(obj) // The merge reports an object that cannot be encoded.
		}
		if steps(t.typ.Schema, t.typ.TypeRef, content) > maxSteps {
			return apierrors.NewRequestEntityTooLargeError(fmt.Sprintf(
				"server-side apply tracks at most %d items of a list or %d keys of a map, and fewer if there are several such: "+
					"use an update or a merge patch", maxItems, maxKeys))
		}
	}
	return nil
}

// steps sums the squares of the lengths of the maps and lists whose entries have managers of their own.
func steps(s *smdschema.Schema, of smdschema.TypeRef, v any) (sum int64) {
	switch v := v.(type) {
	case map[string]any:
		a, ok := s.Resolve(of)
		if !ok || a.Map == nil {
			return 0
		}
		if a.Map.ElementRelationship != smdschema.Atomic {
			sum = int64(len(v)) * int64(len(v))
		}
		for name, each := range v {
			typ := a.Map.ElementType
			if f, ok := a.Map.FindField(name); ok {
				typ = f.Type
			}
			sum += steps(s, typ, each)
		}
	case []any:
		a, ok := s.Resolve(of)
		if !ok || a.List == nil {
			return 0
		}
		if a.List.ElementRelationship == smdschema.Associative {
			sum = stepsPerItem * int64(len(v)) * int64(len(v))
		}
		for _, each := range v {
			sum += steps(s, a.List.ElementType, each)
		}
	}
	return sum
}
