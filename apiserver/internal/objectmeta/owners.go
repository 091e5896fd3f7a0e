package objectmeta

import (
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// DropDuplicateOwners removes repeated owner references. If there were any, it returns kube-apiserver's warning.
func DropDuplicateOwners(obj metav1.Object, afterAdmission bool) (warnings []string) {
	refs := obj.GetOwnerReferences()
	if len(refs) < 2 {
		return nil
	}
	var twice []string
	kept := make([]metav1.OwnerReference, 0, len(refs))
	byUID := make(map[string][]metav1.OwnerReference, len(refs))
	for _, ref := range refs {
		uid := string(ref.UID)
		if slices.ContainsFunc(byUID[uid], func(r metav1.OwnerReference) bool { return equality.Semantic.DeepEqual(r, ref) }) {
			twice = append(twice, uid)
			continue
		}
		byUID[uid] = append(byUID[uid], ref)
		kept = append(kept, ref)
	}
	if len(twice) == 0 {
		return nil
	}
	obj.SetOwnerReferences(kept)
	when := ""
	if afterAdmission {
		when = " after mutating admission happens"
	}
	return []string{".metadata.ownerReferences contains duplicate entries" + when + "; API server dedups owner references in 1.20+, " +
		"and may reject such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: " + strings.Join(twice, ", ")}
}
