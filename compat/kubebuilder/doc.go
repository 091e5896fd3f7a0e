// Package kubebuilder has a small controller-runtime operator in the layout of a kubebuilder project, and the test with which
// docs/explore.md begins. It has no code outside its tests. To see a report:
//
//	go -C compat test ./kubebuilder -run TestOperator -buggy
package kubebuilder
