package main

import (
	"context"
	"fmt"
	"os"
	"runtime"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/bench/internal/measure"
)

const freePort = "127.0.0.1:0"

// Server is what the measured process serves over net/rpc. It runs control planes or an agent until it exits.
type Server struct {
	measure.Profiles
	client    client.Client
	stopAgent func() error
}

// Access admits agents and the administrator.
type Access struct {
	URL, CAHash, Token string
	Admin              https.Kubeconfig
}

// OpenCluster starts a control plane for pods and CRDs in a directory.
func (s *Server) OpenCluster(dir string, out *Access) error {
	cluster, err := keelson.New(keelson.Config{DataDir: dir, Listen: freePort})
	if err != nil {
		return err
	}
	background(cluster.Run)
	if out.Admin, err = cluster.Kubeconfig(context.Background()); err != nil {
		return err
	}
	s.client = cluster.Client()
	_, err = client.Apply(context.Background(), s.client, cluster.Kinds(), []byte(recordManifest))
	return err
}

// Counters are those of a Server.
type Counters struct{ Allocations, Heap, Revision int64 }

// Counters reads the counters, after a garbage collection if collect is set.
func (s *Server) Counters(collect bool, out *Counters) (err error) {
	*out, err = readCounters(s.client, collect)
	return err
}

// readCounters reads the counters of this process, and of the control plane that c belongs to, unless that is nil.
func readCounters(c client.Client, collect bool) (Counters, error) {
	if collect {
		runtime.GC()
		runtime.GC() // a sync.Pool survives one
	}
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	counters := Counters{Allocations: int64(stats.Mallocs), Heap: int64(stats.HeapAlloc)}
	if c == nil {
		return counters, nil
	}
	page, err := client.For(c, kind.Namespace).List(context.Background())
	counters.Revision = page.Revision
	return counters, err
}

// background runs a loop for the life of the process, which exits if the loop fails.
func background(run func(context.Context) error) {
	go func() {
		if err := run(context.Background()); err != nil {
			fmt.Fprintln(os.Stderr, "costs:", err)
			os.Exit(1)
		}
	}()
}
