// Package definitions compares Keelson's validation of CustomResourceDefinitions (CRDs) with that of kube-apiserver:
// which CRDs are accepted, which errors are reported for the others, and the estimated cost of their CEL rules.
//
//	go -C compat test ./definitions
//	go -C compat test ./definitions -run Published -published
//
// The second command downloads the CRDs of public projects from the Go module proxy.
package definitions
