package transport_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/keelson-dev/keelson/store/etcdapi/transport"
)

// A Server accepts the same services as the server of google.golang.org/grpc.
func ExampleServer() {
	server, err := transport.New(transport.Config{})
	if err != nil {
		log.Fatal(err)
	}
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(listener) }()

	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	answer, err := grpc_health_v1.NewHealthClient(conn).Check(context.Background(), &grpc_health_v1.HealthCheckRequest{})
	fmt.Println(answer.GetStatus(), err)
	fmt.Println(conn.Close(), server.Shutdown(context.Background()), <-ended)
	// Output:
	// SERVING <nil>
	// <nil> <nil> <nil>
}

// Attach makes an http.Server with TLS respond faster.
func ExampleAttach() {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "%s over %s", r.URL.Path, r.Proto)
	}))
	server.EnableHTTP2 = true // enabled by default outside of httptest
	if err := transport.Attach(server.Config); err != nil {
		log.Fatal(err)
	}
	server.StartTLS()
	defer server.Close()

	answer, err := server.Client().Get(server.URL + "/hello")
	if err != nil {
		log.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	fmt.Println(string(text), err)
	// Output: /hello over HTTP/2.0 <nil>
}
