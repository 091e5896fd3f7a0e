package controlplane

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/controller"
)

// Cluster is Keelson as a user runs it, with its data on disk.
type Cluster struct {
	*keelson.Cluster
	end   context.CancelFunc
	ended chan error
}

func openKeelson(ctx context.Context, o Order, controllers []func(*controller.Manager) error) (io.Closer, error) {
	cluster, err := keelson.New(keelson.Config{DataDir: filepath.Join(o.Dir, "data"), Listen: o.Addr, Without: o.Without, Controllers: controllers})
	if err != nil {
		return nil, err
	}
	running, end := context.WithCancel(context.Background())
	c := &Cluster{Cluster: cluster, end: end, ended: make(chan error, 1)}
	go func() { c.ended <- cluster.Run(running) }()
	if err := cluster.Ready(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Close stops the cluster.
func (c *Cluster) Close() error {
	c.end()
	return <-c.ended
}

// giveAuthority writes a CA to the place where Keelson would keep its own.
func giveAuthority(ca *pki.CA, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	return errors.Join(ca.Save(root), root.Close())
}
