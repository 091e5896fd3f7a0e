package duplex

import (
	"context"
	"io"
	"net"
	"sync"
)

// Forward joins a client's stream with a connection to a server, until the server closes it or ctx is canceled. It closes both. The end of
// the stream is passed on as a half-close. There is no error: a reset is one of the ways in which servers and clients end a connection.
func Forward(ctx context.Context, stream io.ReadWriteCloser, server net.Conn) {
	closeBoth := func() {
		_ = server.Close()
		_ = stream.Close()
	}
	defer context.AfterFunc(ctx, closeBoth)()
	var sending sync.WaitGroup
	sending.Go(func() {
		_, err := io.Copy(discardOnError{server}, stream) // data that the server sent before it stopped reading may still be in flight
		if half, ok := server.(interface{ CloseWrite() error }); ok && err == nil {
			_ = half.CloseWrite()
			return
		}
		_ = server.Close()
	})
	_, _ = io.Copy(stream, server)
	closeBoth()
	sending.Wait()
}

type discardOnError struct{ to io.Writer }

func (d discardOnError) Write(p []byte) (int, error) {
	_, _ = d.to.Write(p)
	return len(p), nil
}
