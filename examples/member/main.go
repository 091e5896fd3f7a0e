// Member runs one member of a highly available control plane.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/store"
)

func main() {
	name := flag.String("name", "", "this member's name")
	peers := flag.String("peers", "", "all members, as NAME=HOST:PORT,...")
	listen := flag.String("listen", "0.0.0.0:6443", "address of the Kubernetes API")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *name, *peers, *listen); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, name, peers, listen string) error {
	cert, certErr := tls.LoadX509KeyPair("certs/"+name+".crt", "certs/"+name+".key")
	ca, caErr := os.ReadFile("certs/ca.crt")
	if err := errors.Join(certErr, caErr); err != nil {
		return err
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(ca) {
		return errors.New("certs/ca.crt contains no certificate")
	}
	member := &keelson.MemberConfig{
		Name: name,
		TLS:  &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: pool, ClientCAs: pool},
	}
	for peer := range strings.SplitSeq(peers, ",") {
		peerName, addr, ok := strings.Cut(peer, "=")
		if !ok {
			return fmt.Errorf("-peers: %q, want NAME=HOST:PORT", peer)
		}
		member.Peers = append(member.Peers, store.Peer{Name: peerName, Addr: addr})
	}
	cluster, err := keelson.New(keelson.Config{Member: member, DataDir: "data/" + name, Listen: listen, Logger: zap.Must(zap.NewProduction())})
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return cluster.Run(ctx) })
	g.Go(func() error {
		admin, err := cluster.Kubeconfig(ctx) // waits for quorum
		if err != nil {
			return err
		}
		return admin.Write(name + ".kubeconfig")
	})
	return g.Wait()
}
