// Package ttlcache caches results that are costly to compute, such as the user of a token, until they expire. A full cache evicts an
// arbitrary entry. It starts no goroutines.
//
// The LRUExpireCache of k8s.io/apimachinery does not fit. Each of its reads takes an exclusive lock, and these caches are read by every
// request. It also still returns an entry at the instant of its expiry, which virtual time reaches exactly.
package ttlcache
