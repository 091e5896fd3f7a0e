package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
)

// settle is the pause before each start, so that it does not compete with the end of the previous one.
const settle = 100 * time.Millisecond

// measureStarts starts a cluster with one agent or kubelet, returns how long each start takes, and removes everything.
func measureStarts(ctx context.Context, o options, s subject) (times []time.Duration, err error) {
	dir, err := os.MkdirTemp("", "bench")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	units := agent.Units[*job]{Kind: jobs, Needs: func(*job) agent.Needs { return agent.Needs{Policy: agent.Policy{GraceSeconds: 1}} }}
	cluster, err := keelson.New(keelson.Config{
		DataDir: filepath.Join(dir, "cluster"), Listen: "127.0.0.1:0",
		Kinds:  []*kind.Kind{machines.Kind(), jobs.Kind()},
		Agents: []controlplane.Agents{{Kind: machines.Kind(), Runs: []agent.AnyUnits{units}}},
	})
	if err != nil {
		return nil, err
	}
	stopCluster := background(ctx, cluster.Run)
	defer func() { err = errors.Join(err, stopCluster()) }()
	ctx, cancel := context.WithTimeout(ctx, time.Minute+time.Duration(o.starts)*5*time.Second)
	defer cancel()
	w, err := s.start(ctx, o, cluster, filepath.Join(dir, s.name))
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, w.stop()) }()
	for i := range o.starts + 1 {
		time.Sleep(settle)
		elapsed, err := w.measureStart(ctx, cluster.Client(), s.name+"-"+strconv.Itoa(i))
		if err != nil {
			return nil, err
		}
		times = append(times, elapsed)
	}
	return times[1:], nil // the first also waits for the registration, and fills caches
}

func (w *workload) measureStart(ctx context.Context, c client.Client, name string) (_ time.Duration, err error) {
	object := w.kind.Copy(w.template)
	object.SetNamespace("default")
	object.SetName(name)
	objects := client.For(c, kind.Untyped(w.kind))
	watcher, err := objects.Watch(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, watcher.Close()) }()
	began := time.Now()
	if _, err := objects.Create(ctx, object); err != nil {
		return 0, err
	}
	for !w.running(object) {
		event, err := watcher.Next(ctx)
		if err != nil {
			return 0, fmt.Errorf("wait for %s to run: %w; its last state is %+v", name, err, object)
		}
		if event.Object != nil && event.Object.GetName() == name {
			object = event.Object
		}
	}
	return time.Since(began), nil
}

// background calls run in a goroutine. Only stop cancels it, so that containers are also removed after an interrupt.
func background(ctx context.Context, run func(context.Context) error) (stop func() error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	result := make(chan error, 1)
	go func() { result <- run(ctx) }()
	return func() error {
		cancel()
		return <-result
	}
}
