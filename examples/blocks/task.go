package main

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/keelson-dev/keelson/reconcile"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/store"
)

// task is a process on this member.
type task struct {
	address string
	ctx     context.Context // canceled when the process is stopped or has exited
	stop    context.CancelFunc
}

// supervise keeps a process for each placement on this member, and publishes its address as the placement's value.
func (m *member) supervise(ctx context.Context, req reconcile.Request[string]) (_ reconcile.Result, err error) {
	t := m.processes[req.Key]
	key := []byte("/placed/" + m.name + "/" + req.Key)
	if !req.Exists {
		// The watch may lag behind a new placement, so only the store can confirm the absence.
		if _, placed, err := m.store.Get(ctx, key); placed || err != nil {
			return reconcile.Result{}, err
		}
		if t != nil {
			t.stop()
			delete(m.processes, req.Key)
		}
		return reconcile.Result{}, nil
	}
	if t == nil || t.ctx.Err() != nil {
		if t, err = m.start(ctx, req.Key); err != nil {
			return reconcile.Result{}, err
		}
		m.processes[req.Key] = t
	}
	_, err = m.store.Update(ctx, func(tx *store.Tx) error {
		if published, placed := tx.Get(key); placed && string(published) != t.address {
			tx.Put(key, []byte(t.address))
		}
		return nil
	})
	return reconcile.Result{}, err
}

// start runs this binary as a web server, and waits for its address. The loop has no Timeout, so ctx lasts as long as the loop.
func (m *member) start(ctx context.Context, name string) (*task, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	t := &task{}
	t.ctx, t.stop = context.WithCancel(ctx)
	output, stdout := io.Pipe()
	m.running.Go(func() {
		defer t.stop()
		env := []string{"BLOCKS_GREETING=" + name + " on " + m.name}
		err := kruntime.RunCommand(t.ctx, m.runtime, kruntime.Command{Command: []string{binary}, Env: env, Stdout: stdout})
		_ = stdout.CloseWithError(err)
	})
	_, err = fmt.Fscanln(output, &t.address)
	return t, err
}
