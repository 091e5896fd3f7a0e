// Package definitions compares Keelson's validation of CustomResourceDefinitions (CRDs) with that of kube-apiserver:
// which CRDs are accepted, which errors are reported for the others, and the estimated cost of their CEL rules.
//
//	go -C compat test ./definitions
//	go -C compat test ./definitions -run Published -v -published DIR
//
// The second command compares the CRDs in the YAML files below DIR, and the objects of their kinds. DIR is an absolute path,
// such as that of a checkout of cert-manager or Gateway API.
package definitions
