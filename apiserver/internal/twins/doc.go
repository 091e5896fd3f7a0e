// Package twins finds out within a microsecond that two objects, or two parts of them, are the same, as most of what a write brings is
// what was there before:
//
//	same := twins.For[corev1.PodSpec]()
//	if same(&now.Spec, &old.Spec) { ... }
//
// Yes is certain: the values are deeply equal, and every comparison of Kubernetes finds them so. No means that it takes a closer look,
// which may still find nothing: an empty list where the other has none, or a type that is not known here.
//
// A Type is made once, which takes as long as a hundred comparisons, is immutable, and is safe for concurrent use.
package twins

// Tested in apiserver.
