// Package storagequota decides a cluster's storage quota, which each member's API server enforces.
//
// Each member publishes its Offer in the store, and all compute the same quota from the offers of the current voters. A voter of an
// earlier release publishes none and does not count. Offers of former members, such as those in a restored backup, are ignored and deleted.
//
// Data that was stored before there was a quota sets a floor. The floor is stored too, so a restart does not raise it: only the first start
// of each member that the cluster had at that time does. It is dropped once the data fits without it.
package storagequota
