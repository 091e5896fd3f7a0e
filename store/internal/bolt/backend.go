//go:build 386 || amd64 || arm || arm64 || ppc64 || ppc64le || s390x

package bolt

import (
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

var errKeyNotFound = raftboltdb.ErrKeyNotFound

func openBackend(path string, options *bbolt.Options) (backend, error) {
	return raftboltdb.New(raftboltdb.Options{Path: path, MsgpackUseNewTimeFormat: true, BoltOptions: options})
}
