package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/bench/internal/controlplane"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// Member is a server process that the benchmark's client process controls.
type Member struct {
	controlplane.Member
	stop  context.CancelFunc
	ended chan error
}

// Schedule starts the cluster's scheduler in the Keelson process, or stops it if start is false.
func (m *Member) Schedule(start bool, _ *struct{}) error {
	if !start {
		m.stop()
		m.stop = nil
		return <-m.ended
	}
	cluster, ok := m.Server.(*controlplane.Cluster)
	if !ok {
		return fmt.Errorf("bench: a %T has no scheduler", m.Server)
	}
	s, err := scheduler.New(cluster.ClientFor(authn.System("kube-scheduler")), plugins.Default(), scheduler.Config{})
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	m.stop, m.ended = stop, make(chan error, 1)
	go func() { m.ended <- s.Run(ctx) }()
	return nil
}

// Close stops everything that the member is running.
func (m *Member) Close() error {
	var err error
	if m.stop != nil {
		err = m.Schedule(false, nil)
	}
	return errors.Join(err, m.Member.Close())
}
