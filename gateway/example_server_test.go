package gateway_test

import (
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	keelsonapp "github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
)

// This gateway serves each set at a subdomain, and has an endpoint of its own at the domain. An application with package cli only lists
// the part. Any other sets an Address, and calls the server's Run.
func ExampleDefine() {
	servers := kind.Must(kind.Define[struct{}, agent.UnitStatus]("example.com/v1", "Server"))
	route := func(r *http.Request, _ client.Client) (gateway.Target, error) {
		return gateway.Target{Namespace: "default", Set: gateway.Subdomain(r), Port: "http"}, nil
	}
	locate := func(w http.ResponseWriter, r *http.Request, _ client.Client) error {
		fmt.Fprintf(w, "%s://%s.%s/", r.URL.Scheme, r.PathValue("name"), r.Host)
		return nil
	}
	parts := keelsonapp.Parts{gateway.Define(servers, route).Handle("GET /sets/{name}", locate)}

	var self controlplane.Self // also set Config.Self to &self
	server, err := gateway.NewServer(self.Client(), parts, gateway.ServerConfig{Domain: "apps.example.com"})
	if err != nil {
		log.Fatal(err)
	}
	response := httptest.NewRecorder()
	server.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "https://apps.example.com/sets/shop", nil))
	fmt.Print(response.Body)
	// Output: https://shop.apps.example.com/
}
