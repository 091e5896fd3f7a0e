// Package keyrotation replaces the keys that encrypt the files of a cluster's stores.
//
// Each member has its own key, so a rotation is a request in the store, which every member's [Rotator] follows. A member that is down
// handles it when it returns.
package keyrotation

// Tested in cli.
