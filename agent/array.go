package agent

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// ArrayStatus is the record of a [Set] that has SetSpec.Completions. An index that is listed here does not run again. The finalizer
// agent.keelson.dev/record keeps a unit until its result is listed. The record takes a few bytes if indexes finish about in order, and less
// than 450 KB in the worst case.
type ArrayStatus struct {
	// Succeeded and Failed count the indexes with that result.
	Succeeded int32 `json:"succeeded"`
	Failed    int32 `json:"failed"`

	// SucceededIndexes and FailedIndexes have the form "0,2-4".
	SucceededIndexes string `json:"succeededIndexes,omitempty"`
	FailedIndexes    string `json:"failedIndexes,omitempty"`

	// UpdatedAt is when the set's status last changed. Its counts are written about once a second.
	UpdatedAt metav1.Time `json:"updatedAt,omitzero"`
}
