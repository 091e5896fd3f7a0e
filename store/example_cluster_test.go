package store_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"log"
	"net"
	"os"
	"path/filepath"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/store"
)

func openWithTLS(ctx context.Context, ca *pki.CA, cfg store.Config) (*store.Store, error) {
	cert, err := ca.Renewed(pki.Request{Hosts: []string{cfg.Name}, Client: true})
	if err != nil {
		return nil, err
	}
	cfg.TLS = &tls.Config{
		GetCertificate:       cert.ForServer,
		GetClientCertificate: cert.ForClient,
		RootCAs:              ca.Pool(),
		ClientCAs:            ca.Pool(),
	}
	return store.Open(ctx, cfg)
}

// Three members replicate over TLS. Here they share a process and use free ports. On a machine of its own, a member needs no Listener.
func Example_cluster() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ca, err := pki.NewCA("store", 0)
	if err != nil {
		log.Fatal(err)
	}
	var peers []store.Peer
	listeners := map[string]net.Listener{}
	for _, name := range []string{"a", "b", "c"} {
		if listeners[name], err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			log.Fatal(err)
		}
		peers = append(peers, store.Peer{Name: name, Addr: listeners[name].Addr().String()})
	}

	members := map[string]*store.Store{}
	for _, name := range []string{"a", "b", "c"} {
		cfg := store.Config{Name: name, Peers: peers, Dir: filepath.Join(dir, name), Listener: listeners[name]}
		if members[name], err = openWithTLS(ctx, ca, cfg); err != nil {
			log.Fatal(err)
		}
		defer members[name].Close()
	}

	if _, err := members["a"].Put(ctx, store.PutRequest{Key: []byte("/greeting"), Value: []byte("hello")}); err != nil {
		log.Fatal(err)
	}
	kv, _, err := members["c"].Get(ctx, []byte("/greeting"))
	fmt.Println(string(kv.Value), err)
	// Output: hello <nil>
}
