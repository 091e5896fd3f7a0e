package unixsocket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// maxPath is the length of the longest path in a socket address on Linux.
const maxPath = 107

// Serve serves on a new socket at path, which replaces any old one. Calling stop ends that and removes the socket.
func Serve(server *grpc.Server, path string) (stop func(), err error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	l, err := at(path, func(name string) (*net.UnixListener, error) {
		return net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: name})
	})
	if err != nil {
		return nil, fmt.Errorf("serve %s: %w", path, err)
	}
	l.SetUnlinkOnClose(false) // the name that it was opened with may be no longer valid
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(l) // it retries temporary errors, and fails otherwise only if it was stopped first
	}()
	return func() {
		server.Stop()
		<-done
		_ = os.Remove(path) // the next Serve does it otherwise
	}, nil
}

// Dial returns a gRPC client for the socket at path. The connection is established on first use.
func Dial(path string) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///localhost", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return at(path, func(name string) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "unix", name) })
		}))
}

// at calls open with a name for path that fits in a socket address.
func at[T any](path string, open func(name string) (T, error)) (T, error) {
	if len(path) <= maxPath || runtime.GOOS != "linux" {
		return open(path)
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		var zero T
		return zero, err
	}
	defer func() { _ = dir.Close() }()
	return open(fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(path)))
}
