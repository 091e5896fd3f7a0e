package duplex_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"golang.org/x/net/nettest"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

// dialPair returns the ends of a dial: the client's, and the unit's TCP connection.
func dialPair() (client, unit net.Conn, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, nil, err
	}
	defer func() { _ = l.Close() }()
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if conn, err := net.Dial("tcp", l.Addr().String()); err == nil {
			duplex.ServeDial(w, r, conn)
		}
	}))
	conn, err := duplex.Dial(context.Background(), "unit:web", func(ctx context.Context, input io.Reader) (io.ReadCloser, error) {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, agent.URL, nil)
		if err != nil {
			return nil, err
		}
		duplex.Request(request.Header)
		response, err := agent.Client().Do(request) //nolint:bodyclose // Open takes it
		if err != nil {
			return nil, err
		}
		return duplex.Open(ctx, response, input)
	})
	if err == nil {
		unit, err = l.Accept()
	}
	return conn, unit, func() {
		conn.Reset()
		_ = errors.Join(conn.Close(), unit.Close()) // the test may have closed them
		agent.Close()
	}, err
}

func TestDialIsANetConn(t *testing.T) { nettest.TestConn(t, dialPair) }
