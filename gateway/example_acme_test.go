package gateway_test

import (
	"context"
	"log"
	"net/http"

	"golang.org/x/crypto/acme/autocert"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	keelsonapp "github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/gateway"
)

func newManager(cacheDir string) *autocert.Manager {
	return &autocert.Manager{
		Prompt:     autocert.AcceptTOS,
		Cache:      autocert.DirCache(cacheDir),                // without it, each start orders all certificates again
		HostPolicy: autocert.HostWhitelist("shop.example.com"), // without it, any client can use up the CA's rate limits
	}
}

// withACME lets the CA validate a host at either port.
func withACME(manager *autocert.Manager) gateway.ServerConfig {
	return gateway.ServerConfig{Address: ":443", TLS: manager.TLSConfig(), RedirectAddress: ":80", WrapRedirect: manager.HTTPHandler}
}

// This gateway serves HTTPS with a certificate that it gets from Let's Encrypt and renews, and redirects HTTP. With package cli, the same
// settings go into cli.App.Gateway.
func ExampleServer_acme() {
	servers := kind.Must(kind.Define[struct{}, agent.UnitStatus]("example.com/v1", "Server"))
	route := func(*http.Request, client.Client) (gateway.Target, error) {
		return gateway.Target{Namespace: "default", Set: "shop", Port: "http"}, nil
	}
	c, err := https.FromKubeconfig("gateway.kubeconfig")
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	server, err := gateway.NewServer(c, keelsonapp.Parts{gateway.Define(servers, route)}, withACME(newManager("certificates")))
	if err == nil {
		err = server.Run(context.Background())
	}
	if err != nil {
		log.Print(err)
	}
}
