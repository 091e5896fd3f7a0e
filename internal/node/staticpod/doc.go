// Package staticpod reads the manifests of a node's static pods, for kubelet.Config.StaticPods.
//
// Pods are defaulted and validated as by the API server, and named NAME-NODE. A pod's UID is a hash of its manifest and the node's name, so it survives a
// restart, a renamed file and a change of comments or encoding. One goroutine uses a Source.
package staticpod
