// Package fakeclient checks package controller/fake with the newest controller-runtime. The library's own tests have the oldest.
//
// Planted bugs must pass on controller-runtime's fake client, and fail on Keelson's. A strict client must return what
// controller-runtime's real client does, on a second server of the same kind or on kube-apiserver:
//
//	go test ./fakeclient -args -kube-apiserver PATH -etcd PATH
//
// compat/differential compares the server behind the client, with its flag -fake.
package fakeclient
