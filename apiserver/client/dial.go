package client

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"path"
	"syscall"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
)

// Dial connects to a TCP port in the Needs.Ports of a running unit, through its agent. It needs the verb create on the subresource
// keelson-dial. ctx limits only the call. The error is a Conflict if the unit is not running, and matches syscall.ECONNREFUSED if the unit
// accepts no connection.
//
// Dial wakes a unit that sleeps. It waits up to five minutes until such a unit, or one that restarts or moves, is ready.
//
// The connection has deadlines, and a method CloseWrite() error. Read returns io.EOF only if the unit has closed its side. Close delivers
// what was written in the background, so a process that is about to exit should call CloseWrite and read to the end.
func (t Typed[T]) Dial(ctx context.Context, namespace, name, port string) (net.Conn, error) {
	return coreOf(t).dial(ctx, namespace, name, port)
}

func (u untyped) dial(ctx context.Context, namespace, name, port string) (net.Conn, error) {
	conn, err := duplex.Dial(ctx, path.Join(namespace, name)+":"+port, func(ctx context.Context, input io.Reader) (io.ReadCloser, error) {
		return u.call(ctx, Create, namespace, name, duplex.DialSubresource, kind.Call{Query: url.Values{"port": {port}}, Input: input})
	})
	switch {
	case err == nil:
		return conn, nil
	case apierrors.ReasonForError(err) == duplex.ReasonRefused:
		return nil, refusedError{err}
	case ctx.Err() != nil:
		return nil, fmt.Errorf("dial %s %s: %w", u.kind.Name, name, err)
	}
	return nil, err
}

// refusedError is the server's error, and also syscall.ECONNREFUSED.
type refusedError struct{ error }

func (e refusedError) Unwrap() []error { return []error{e.error, syscall.ECONNREFUSED} }
