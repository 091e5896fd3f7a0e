// Package membership lets control planes join a cluster by token, and lists and removes them.
//
// A joining control plane fetches the cluster CA from [Path], checks it against the hash that it was given, and posts its name and address
// with a token. It is added to the store as a learner, and receives the other members' addresses and the peer CA. That CA signs only the
// certificates with which stores authenticate each other, and nothing in the Kubernetes API can read or use it. Tokens are stored as
// hashes, out of the API's reach as well.
//
// Each member keeps the peer CA in its [State] and issues its own certificates, so it can rejoin after any downtime. Peer connections
// share the API's port through a [Splitter].
package membership

// Tested in controlplane.
