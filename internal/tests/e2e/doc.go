// Package e2e holds the black-box tests of a whole cluster. They configure and run it through the exported API of package keelson, as an
// application does. The package has no code outside its tests.
//
// Most tests need no privileges. Those named ...OnContainerd need root and a container runtime at CONTAINER_RUNTIME_ENDPOINT, which
// .ci/containerd provides. A test of a single package belongs in that package.
package e2e
