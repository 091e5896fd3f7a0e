package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

// pages is where the manifest mounts the ConfigMap.
const pages = "/etc/quickstart/page.txt"

// mountRoot is set where a pod can't have mounts of its own, because the system forbids user namespaces, or has none:
// its mounts are below that directory then. It is empty otherwise.
const mountRoot = "MOUNT_ROOT"

// drain is how long a server that was told to stop must go without a request before it stops accepting. The proxy learns of the stop
// independently, and may take any time to do so.
const drain = 2 * time.Second

// serve is the workload: what image quickstart/server is for the quickstart's nodes. A pod's process is this program
// with the argument "serve".
func serve() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()

	page, err := os.ReadFile(filepath.Join(os.Getenv(mountRoot), pages))
	if err != nil {
		return fmt.Errorf("the mounted ConfigMap: %w", err)
	}

	port := "8080"
	if !ownAddresses {
		port = "0"
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(os.Getenv("POD_IP"), port))
	if err != nil {
		return err
	}
	fmt.Printf("%s %s listens on %s\n", os.Getenv("POD_NAME"), os.Getenv("VERSION"), listener.Addr())
	return servePage(ctx, listener, fmt.Sprintf("%s %s %s\n%s", os.Getenv("GREETING"), os.Getenv("VERSION"), os.Getenv("POD_NAME"), page))
}

// servePage serves until ctx is canceled and requests have stopped arriving. The pod's grace period bounds that wait.
func servePage(ctx context.Context, listener net.Listener, page string) error {
	requested := make(chan struct{}, 1)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		select {
		case requested <- struct{}{}:
		default:
		}
		fmt.Fprint(w, page)
	})
	mux.HandleFunc("GET /ready", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /live", func(http.ResponseWriter, *http.Request) {})

	var open sync.WaitGroup
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second, ConnState: func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			open.Add(1)
		case http.StateClosed:
			open.Done()
		}
	}}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}

	fmt.Println("asked to stop: draining")
	for quiet := false; !quiet; {
		select {
		case err := <-ended:
			return err
		case <-requested:
		case <-time.After(drain):
			quiet = true
		}
	}
	// Server.Shutdown would drop the request of a connection that has been accepted but has not sent it yet.
	server.SetKeepAlivesEnabled(false)
	err := listener.Close()
	<-ended
	open.Wait()
	return err
}

// answer is the first line of what a server says.
type answer struct{ greeting, version, pod string }

func parseAnswer(body string) (answer, error) {
	line, _, _ := strings.Cut(body, "\n")
	words := strings.Fields(line)
	if len(words) != 3 {
		return answer{}, fmt.Errorf("the server answered %q, want greeting, version and pod", line)
	}
	return answer{words[0], words[1], words[2]}, nil
}
