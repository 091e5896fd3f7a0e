// Package resourcequota keeps the status of ResourceQuotas: what a namespace uses of what it may. The API server refuses what does not fit,
// and charges what does in the transaction that writes it; this controller counts anew when a quota is made or changed, when something that
// counts is deleted, when a pod ends, and once in Config.Resync. A quota that holds objects of a kind that came later, such as that of a
// CRD, is recounted every two seconds.
//
//	err := resourcequota.New(manager, resourcequota.Config{Kinds: kinds})
//
// It watches all kinds with a namespace, as package garbage does with the same informers.
// What counts for how much is said by package apiserver/quota, for both sides.
package resourcequota

// Tested in internal/tests/controllers.
