// Package membership lets control planes join a cluster by token or by secret, and lists and removes them.
//
// A joining control plane fetches the cluster CA from [Path], checks it against the hash that it was given, and posts its name and address
// with a token. It is added to the store as a learner, and receives the other members' addresses and the peer CA. That CA signs only the
// certificates with which stores authenticate each other, and nothing in the Kubernetes API can read or use it. Tokens are stored as
// hashes, out of the API's reach as well.
//
// Each member keeps the peer CA in its [State] and issues its own certificates, so it can rejoin after any downtime. Peer connections
// share the API's port through a [Splitter].
//
// # Replicas
//
// A [Replica] is a control plane that has the cluster's secret and the addresses of all members. It exchanges reports with them, on the
// connections of package clustersecret, and finds its own address by the instance in its own report. With an empty directory, it saves a
// random name before it reports one. So a name stands for one disk, and a replica that has lost its disk has another. Then:
//
//   - If a member serves a cluster, the replica joins it as above. Any voter at its address is removed first, by a quorum of the others,
//     once the leader no longer hears from it. If an operator has removed that member, only a token lets the replica in.
//   - If all listed replicas report the same list and no data, the one at the first address writes a charter: a new peer CA, and
//     everyone's names. The others copy it from any replica that has it. They open their stores as the founders of one Raft cluster.
//   - Otherwise it waits.
//
// A founder saves the charter before it passes it on or opens its store, and reports data from then on. So a second charter is written only
// if every copy of the first is lost, and with it every copy of the data. No write depends on one disk, since the first one already needs a
// quorum of the founders. A founder that loses its disk halfway is replaced like any other member, by those that have the charter.
package membership

// Tested in controlplane.
