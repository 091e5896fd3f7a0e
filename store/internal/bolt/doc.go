// Package bolt keeps Raft's log in a bbolt file, which is checked before it is mapped into memory, and can be compacted.
//
// The file has the format of raft-boltdb. The bucket "logs" maps a big-endian index to the raft.Log in MessagePack, and the bucket "conf"
// holds the keys of raft.StableStore. That library is not used, because it links the unmaintained boltdb/bolt into every binary.
package bolt
