package controller

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/backoff"
	"github.com/keelson-dev/keelson/internal/conn/resume"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
)

func (i *informer) wait(ctx context.Context) error {
	select {
	case <-i.synced:
		return nil
	case <-ctx.Done():
	}
	select {
	case <-i.synced: // both were ready
		return nil
	default:
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.failure != nil {
		return fmt.Errorf("wait for the informer of %s to sync: %w; last error: %w", i.kind, ctx.Err(), i.failure)
	}
	return fmt.Errorf("wait for the informer of %s to sync: %w", i.kind, ctx.Err())
}

func (i *informer) waitRevision(ctx context.Context, revision int64) error {
	_ = i.cache.pull() // in the server's process, nothing more is needed
	done := i.cache.reach(revision)
	defer i.cache.dropReach(done)
	for {
		select {
		case <-done:
			return nil
		default:
		}
		switched := i.requestProgress()
		select {
		case <-done:
			return nil
		case <-switched:
		case <-ctx.Done():
			return fmt.Errorf("wait for the informer of %s to reach revision %d, it is at %d: %w", i.kind, revision, i.cache.revisionNow(), ctx.Err())
		}
	}
}

func (i *informer) waitTold(ctx context.Context, revision int64) error {
	if err := i.waitRevision(ctx, revision); err != nil || i.told.Load() >= revision {
		return err
	}
	return i.barrier(ctx)
}

// requestProgress asks the current stream for its progress, if it supports that. The channel is closed when the stream is replaced.
func (i *informer) requestProgress() <-chan struct{} {
	i.mu.Lock()
	w, switched := i.watcher, i.switched
	i.mu.Unlock()
	if p, ok := w.(client.Progresser); ok {
		p.RequestProgress()
	}
	return switched
}

func (i *informer) waitFor(ctx context.Context, key Key, cond func(kind.Instance) bool) (kind.Instance, error) {
	if err := i.wait(ctx); err != nil {
		return nil, err
	}
	changed := i.cache.follow(key)
	defer i.cache.unfollow(key, changed)
	for {
		obj, _ := i.cache.get(key)
		if cond(obj) {
			return obj, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return obj, fmt.Errorf("wait for %s %s: %w", i.kind, display(key), ctx.Err())
		}
	}
}

// catchUp waits until the view shows everything that the server had at the time of the call, and handlers have been notified.
func (i *informer) catchUp(ctx context.Context) error {
	if err := i.wait(ctx); err != nil {
		return err
	}
	i.mu.Lock()
	_, tells := i.watcher.(client.Progresser)
	i.mu.Unlock()
	req := i.request(client.List)
	if tells {
		req.List.Limit = 1
	}
	var revision int64
	listed := map[Key]struct{}{}
	retry := backoff.Exponential{Base: resume.BaseDelay, Max: resume.MaxDelay}
	for {
		resp, err := i.client.Do(undecodable.Allow(ctx, i.kind), req)
		if apierrors.IsNotFound(err) && i.absent.Load() {
			return nil
		}
		if err != nil {
			if refused(err) || !pause(ctx, retry.Next()) {
				return fmt.Errorf("ask how far %s is: %w", i.kind, err)
			}
			continue
		}
		if tells {
			return i.waitTold(ctx, resp.Revision)
		}
		for _, obj := range resp.Items {
			listed[KeyOf(obj)] = struct{}{}
			n, err := client.ParseRevision(obj.GetResourceVersion())
			if err != nil {
				return err
			}
			revision = max(revision, n)
		}
		if req.List.Continue = resp.Continue; resp.Continue == "" {
			return i.catchUpWith(ctx, listed, revision, resp.Revision)
		}
	}
}

// catchUpWith is for a server that does not report its progress. The view has caught up with a list once it has seen the newest object in
// the list, and the deletion of each object that the list lacks.
func (i *informer) catchUpWith(ctx context.Context, listed map[Key]struct{}, newest, at int64) error {
	if err := i.waitRevision(ctx, newest); err != nil {
		return err
	}
	for _, obj := range i.cache.list() {
		key := KeyOf(obj)
		if _, ok := listed[key]; ok {
			continue
		}
		_, err := i.waitFor(ctx, key, func(now kind.Instance) bool {
			if now == nil || i.cache.revisionNow() >= at {
				return true
			}
			n, err := client.ParseRevision(now.GetResourceVersion())
			return err == nil && n > at
		})
		if err != nil {
			return err
		}
	}
	return i.barrier(ctx)
}

// barrier waits until handlers have been notified of everything that the view shows, that is, until the goroutine that calls them has
// completed an iteration.
func (i *informer) barrier(ctx context.Context) error {
	done := make(chan struct{})
	i.mu.Lock()
	i.barriers = append(i.barriers, done)
	i.mu.Unlock()
	i.cache.nudge()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the handlers of %s: %w", i.kind, ctx.Err())
	}
}
