// Package pullrecord remembers which pull secrets an image was pulled with, so that a private image on a node is not available to every pod
// (KEP-2535, with the policy NeverVerifyPreloadedImages).
//
// An image without a record is available to all pods: it was preloaded, pulled anonymously or with the node's credentials, or pulled before
// records existed. A later pull with a secret does not change that. An image with a record is available to pods that name a recorded
// repository and have a recorded Secret or the same credentials; any other pod has to pull it first.
//
// Before a pull with a secret, an intent is written to disk. It restricts the images that the pull may bring until the outcome is recorded,
// so neither a concurrent pod nor a crash makes them public. A record that cannot be parsed allows no pod until the next pull replaces it.
//
// A [Store] is safe for concurrent use. It knows only the pulls of its own kubelet.
package pullrecord
