package plane

import (
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/membership"
)

const (
	// misdialLifetime is several times the longest pause between a cluster's searches for a missing member.
	misdialLifetime = time.Minute

	misdialLogInterval = 30 * time.Second
)

// misdials detects that the members of another cluster expect a peer at this address, as they do when their first member has lost its disk
// and founded a new cluster. They cannot be authenticated, so this is only reported, and does not affect /readyz.
type misdials struct {
	latest atomic.Pointer[misdial] // the last one that was logged
}

type misdial struct {
	time time.Time
	err  error
}

// watch makes a server report its connections from other stores. Connections from a member's own cluster never reach its API.
func (m *misdials) watch(server *http.Server, log *zap.Logger) {
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		if state != http.StateClosed || !membership.WasPeer(conn) {
			return
		}
		previous := m.latest.Load()
		if previous != nil && time.Since(previous.time) < misdialLogInterval {
			return
		}
		err := fmt.Errorf("%s: %s dials this control plane as a member of another cluster", adminapi.MisdialProblem, conn.RemoteAddr())
		if m.latest.CompareAndSwap(previous, &misdial{time.Now(), err}) {
			log.Error("another cluster expects its member at this address: if that member has lost its data, stop this control plane "+
				"and replace the member; after a restore, stop the former members", zap.Error(err))
		}
	}
}

func (m *misdials) health() error {
	if latest := m.latest.Load(); latest != nil && time.Since(latest.time) < misdialLogInterval+misdialLifetime {
		return latest.err
	}
	return nil
}
