// Package systemobjects creates and maintains the objects that every cluster has: the system namespaces and priority classes, the default
// RBAC roles, the Service default/kubernetes with its endpoints, the Service kube-system/kube-dns if pods can reach the DNS server, and the
// objects that joining nodes need. It also applies the application's [Manifest], and revokes the permissions that are no longer in it. For
// that it keeps records in the store, below /keelson/manifest.
//
// The writes pass through admission like any other, so a quota, a policy, an unreachable webhook or a full disk can reject them. That must
// never keep a control plane from starting: each group of objects is reconciled independently, in the background, and retried until it
// succeeds. Every built-in object is read first and written only if it is missing or wrong, so an ordinary restart writes nothing. A group
// is checked again when one of its objects or a CA changes. Only the endpoints of members are checked periodically.
package systemobjects

// Tested in internal/tests/e2e.
