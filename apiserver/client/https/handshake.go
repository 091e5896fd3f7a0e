package https

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// errConnected ends a dial because another one has opened an HTTP/2 connection meanwhile. A request that still waits is sent again.
var errConnected = errors.New("another connection is open by now")

// handshakes lets the dials to one HTTP/2 server take turns. The transport dials for each request that finds no connection, and keeps
// only one of the results, so a fleet that reconnects would cost its server several handshakes for each machine.
type handshakes struct {
	turn   chan struct{} // holds a token during a handshake
	opened atomic.Int64  // counts the HTTP/2 connections; 0 if the last connection was not HTTP/2
}

func (c *Client) handshakesWith(address string) *handshakes {
	h, _ := c.handshakes.LoadOrStore(address, &handshakes{turn: make(chan struct{}, 1)})
	return h.(*handshakes)
}

// run calls handshake, unless opened has changed since the dial began.
func (h *handshakes) run(ctx context.Context, opened int64, handshake func() (http2 bool, err error)) error {
	if opened > 0 {
		select {
		case h.turn <- struct{}{}:
			defer func() { <-h.turn }()
		case <-time.After(nextTimeout): // behind a load balancer, this connection may lead to a healthier server
		case <-ctx.Done():
		}
		if h.opened.Load() > opened {
			return errConnected
		}
	}
	http2, err := handshake()
	switch {
	case err != nil:
	case http2:
		h.opened.Add(1)
	default:
		h.opened.Store(0)
	}
	return err
}
