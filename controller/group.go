package controller

import (
	"context"
	"errors"
	"slices"
	"sync"
)

// group runs members until its context ends. Members added before start begin with it, later ones at once.
type group struct {
	mu      sync.Mutex
	ctx     context.Context
	fail    context.CancelCauseFunc
	members []member
	ended   bool
	running sync.WaitGroup
}

// member is a runnable with the informers that it waits for.
type member struct {
	Runnable
	needs    []*informer // nil: all that are known at the start
	optional bool        // it does not justify taking the lease before the other members can start
}

func newGroup() *group { return &group{} }

func (g *group) add(r Runnable) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.members = append(g.members, member{Runnable: r})
	if g.ctx != nil && !g.ended {
		g.launch(member{Runnable: r})
	}
}

// size is how many members there are.
func (g *group) size() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.members)
}

// independent reports whether there is a member with needs of its own.
func (g *group) independent() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.ContainsFunc(g.members, func(m member) bool { return m.needs != nil && !m.optional })
}

// need has the members after the first n wait for these informers alone.
func (g *group) need(n int, informers []*informer, optional bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := range g.members[n:] {
		if m := &g.members[n+i]; m.needs == nil {
			m.needs, m.optional = informers, optional
		}
	}
}

// start runs the members. Those without needs of their own wait for the given informers.
func (g *group) start(ctx context.Context, fail context.CancelCauseFunc, informers []*informer) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ctx, g.fail = ctx, fail
	for _, m := range g.members {
		if m.needs == nil {
			m.needs = informers
		}
		g.launch(m)
	}
}

func (g *group) launch(m member) {
	ctx, fail := g.ctx, g.fail
	g.running.Go(func() {
		for _, i := range m.needs {
			if i.wait(ctx) != nil {
				return
			}
		}
		if err := m.Run(ctx); err != nil && (ctx.Err() == nil || !errors.Is(err, ctx.Err())) {
			fail(err)
		}
	})
}

// wait waits for all members; their context has ended. Members added afterwards don't run.
func (g *group) wait() {
	g.mu.Lock()
	g.ended = true
	g.mu.Unlock()
	g.running.Wait()
}

func (g *group) all() []Runnable {
	g.mu.Lock()
	defer g.mu.Unlock()
	out := make([]Runnable, len(g.members))
	for i, m := range g.members {
		out[i] = m.Runnable
	}
	return out
}
