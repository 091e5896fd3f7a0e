package cmdline

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"time"

	"go.uber.org/zap"
)

// listenForMetrics opens the address of --metrics-listen, and returns a server's routes. They are served until stop is called, unless the
// address is empty.
func listenForMetrics(ctx context.Context, address string, log *zap.Logger) (routes *http.ServeMux, stop func(), err error) {
	routes = http.NewServeMux()
	if address == "" {
		return routes, func() {}, nil
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, nil, fmt.Errorf("--metrics-listen: want a free HOST:PORT of this machine, such as 127.0.0.1:9464: %w", err)
	}
	log.Info("serving metrics", zap.Stringer("address", listener.Addr()))
	server := &http.Server{Handler: routes, ReadTimeout: 30 * time.Second, WriteTimeout: time.Minute, MaxHeaderBytes: 16 << 10}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(listener) // it retries temporary errors, and returns when it is closed
	}()
	return routes, func() {
		_ = server.Close() // the command is about to exit
		<-done
	}, nil
}
