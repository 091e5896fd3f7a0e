// Package store is a multi-version key-value store with etcd's model: one revision counter for all keys, transactions
// with compares, ranges at a past revision, watches from a revision, leases, compaction, snapshots. It runs in memory
// as one durable member on Raft, or as one of up to seven members of a cluster, and all behave alike; package storetest
// holds the suite that shows it.
//
//	s, err := store.Open(ctx, store.Config{Dir: "/var/lib/app"}) // Dir "" keeps everything in memory
//	defer s.Close()
//	put, err := s.Put(ctx, store.PutRequest{Key: []byte("/a"), Value: []byte("1")})
//	kv, found, err := s.Get(ctx, []byte("/a"))
//
// # Revisions
//
// Every transaction that changes something raises the store's revision by one; a new store starts at 1. A key
// remembers the revision that created it and the one that last changed it. Past revisions can be read until they are
// compacted, by [Store.Compact] or by Config.Retention. The revision never falls: not over a restart, not by a
// restore, which moves it far forward.
//
// All data and history are in memory, and by default both are limited in proportion to the process's memory limit. Beyond
// Config.RetainBytes the oldest history is compacted, and beyond Config.QuotaBytes writes that add data fail with [ErrQuota].
//
// # Consistency
//
// Writes are linearizable, and when a write returns it is on disk (Config.Dir set) and visible. Reads are
// linearizable unless they ask for Serializable; both are served from an immutable snapshot of a copy-on-write tree,
// so that they neither block writes nor wait for them. A transaction sees its own changes. When a durable write fails
// with [ErrUnknownOutcome] it may have been applied or not; after every other error it was certainly not.
// [Store.Update] retries a read-modify-write until it does not conflict.
//
// # Watching
//
// [Store.Watch] returns a [Watcher], pulled with Next. Events arrive in revision order, without gap or repeat, and
// never a part of a transaction. A revision that has been compacted gives [ErrCompacted], a future one waits. A
// watcher that is so slow that its next event was compacted gets ErrCompacted too; writers never wait for it.
// WatchRequest.Initial begins with the current values, and RequireLeader fails a watch whose member is cut off.
//
// # Leases
//
// A key put with a lease is deleted when the lease is revoked or runs out. The member that leads keeps the time: it
// proposes an expiry that names the lease, the number of its renewals and the Raft term, and the state machine
// refuses one that does not fit. KeepAlive normally writes nothing: the leader renews the lease in memory, and has a quorum
// confirm that it still leads. TimeToLive asks the leader too.
//
// A lease never expires early, and time without a leader does not count. A restart or another leader gives it its full time again,
// except in two cases, so that it expires however often leaders change. A lease of 30 seconds or more keeps its age until its first
// renewal, which is written to the log. One of ten minutes or more keeps its age also after that: one renewal in ten minutes is
// written, and a change of the leader can extend it by that much.
//
// # Clusters
//
// A Config with a Name makes a member. The founders of a cluster are opened with the same Peers; Open does not wait
// for the others, what is asked of the store does, as long as its context lets it. Others join a running cluster:
//
//	err := s.AddMember(ctx, store.Peer{Name: "d", Addr: "10.0.0.4:2380"}) // at any member
//	d, err := store.Open(ctx, store.Config{Name: "d", Peers: all, Join: true, Dir: dir, TLS: tlsConfig})
//
// The new member has no vote until it has caught up. All members serve everything: writes go to the one that leads,
// and are proposed again, and applied once, when an answer is lost or another comes to lead; linearizable reads ask
// the voters first, and are then served locally. So while there is no majority, writes and linearizable reads wait,
// and serializable reads and watches from a given revision go on. A write fails with ErrUnknownOutcome only when the
// member closes, was removed, or fell so far behind that it was sent a snapshot, and what a context ends may still be
// applied if it was under way. A watch may be opened again at another member, after the last revision seen. Close
// hands leadership over.
//
// The leader makes one change of membership at a time, and checks each against the configuration that it changes. It rejects
// a removal or a change of address after which too few voters would respond, and promotes a learner only if it responds then.
// A learner stays until it is removed; see [Store.RemoveAbandonedLearner]. [Store.WatchMembership] reports each change.
//
// Raft's heartbeats show neither a leader's closed port nor its slow disk, so each member also calls the voters every second, and
// measures the writes to its log. A leader hands over within ten seconds if at least two voters cannot connect to it, or if most of its
// writes take over 250 ms and a quorum's are four times as fast. It also hands over if it has been unable to apply a write for ten
// seconds. It stays if no voter is both better and able to win an election. An idle cluster writes nothing, so a slow disk shows from its
// first write on.
// If only one follower cannot connect to the leader, there is no election. That follower cannot write or read linearizably, and
// installs no snapshot until it can connect.
//
// A store that has run without a name becomes the first member of a cluster when it is opened with a Name, and Peers that
// has only this, or while it runs by [Store.Found]; its files are the cluster's from then on. A member's files know its name, and are refused under another.
//
// A member that is opened with another address for itself in Peers tells the others. Members pass on where they have found each other,
// so after all have moved, one current address is enough, in Peers or in Config.Hints. Of two processes with one name, one stops with
// [ErrConfig]: normally the copy, unless it has taken over while the original was away.
//
// Never return a member to an earlier copy of its directory. It catches up if the others are running, and does not vote for a candidate
// that lacks what a responding peer has committed. But with members that are behind, it can form a quorum that lacks acknowledged
// writes. A member that has those then stops with [ErrDiverged] and keeps them for [Recover]. It can miss the loss after a crash, or
// if the leader has since caught up from a snapshot; see docs/failures.md.
//
// A member without data takes no part until its peers confirm its Config: a majority of them for a founder, one for a member that joins.
// It stops with [ErrConfig] if a peer already belongs to another cluster, if the founders' Peers differ, or if the cluster has seen it
// take part before, which means that its data were lost. A member that was removed stops with [ErrNotMember]. [Store.Wait] reports both.
// Empty founders that reach none of the other Peers but are a majority of them can't know better, and found a cluster.
//
// Members talk over one port each, with TLS 1.3 and certificates on both sides that are valid for their names. They
// tell each other every second how they are: Status has all of them at every member. They compare hashes of what they
// have applied, and a member whose data differ from what most have stops with [ErrDiverged]: serving wrong data is worse
// than serving none.
//
// Members of a release and the next one work together, and what is new is used once all of them are upgraded: see
// Config.HoldVersion and docs/upgrades.md. [Store.Health] is for probes, Config.Metrics for Prometheus.
//
// # Ownership
//
// Byte slices passed in are copied where they are kept. Byte slices and pointers handed out are shared with the store
// and with all other readers: they must not be changed, and the store never changes them. A key can share up to 2 kB of memory
// with its value, so clone keys that you keep without their values.
//
// # Concurrency and lifetime
//
// All methods of a [Store] may be called at once from many goroutines. Concurrent writes to a durable store share one
// Raft entry and one disk sync. Open starts goroutines and Close joins them; calls after it fail with [ErrClosed].
// One process at a time may have a directory open, a second gets [ErrLocked]. The in-memory form works in a
// testing/synctest bubble, and so do members with a [MemoryDisk] whose connections are in memory.
//
// A corrupt or truncated data file makes Open fail with [ErrCorrupt]. A failed disk sync is final: the store stops
// taking writes and reads with [ErrFailed], because what the disk holds is no longer known; open it again. So is a write
// to the disk that takes longer than Config.DiskTimeout. Before the disk is full, puts are refused with [ErrDiskFull].
// If the newest snapshot is corrupt, Open uses the previous one, provided that the log reaches back to it.
//
// # Files
//
// Config.Dir has the log with the member's term and vote (wal/, or raft.db of OpenBoltLog), the newest snapshot and, unless the disk is
// low, the one before (snapshots/), which log store it belongs to (log-store), 4 MiB that are given back when the disk is full
// (ballast), and unfinished files (*.tmp), which are removed when it is opened.
//
// What is written to Config.Dir is encrypted with the keys of Config.Keys, if there are any; [Store.Reencrypt] rotates
// them. Terms, votes, members' names and addresses, sizes and the keys' names stay in the clear, and blocks that replaced
// files occupied are the disk's to wipe. [Verify], [CompactFiles] and [Recover] work on the directory of a store that is closed: they look for damage,
// shrink the log's files, and make a new cluster from what is left of one that has lost its majority. docs/backup.md
// says when to do what.
//
// The store does not interpret values, authorize callers or serve a network; package etcdapi serves etcd's gRPC API
// over it.
package store
