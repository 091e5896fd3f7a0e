//go:build !(386 || amd64 || arm || arm64 || ppc64 || ppc64le || s390x)

package bolt

import (
	"errors"
	"fmt"
	"runtime"

	"go.etcd.io/bbolt"
)

var errKeyNotFound = errNotFound

// openBackend fails, because raft-boltdb imports github.com/boltdb/bolt, which does not build here.
func openBackend(string, *bbolt.Options) (backend, error) {
	return nil, fmt.Errorf("%w: the bolt log on %s: use the default log, and convert existing data with MigrateLog on amd64 or arm64",
		errors.ErrUnsupported, runtime.GOARCH)
}
