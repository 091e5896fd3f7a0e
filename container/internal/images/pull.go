package images

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/image/pullsecret"
)

const (
	parallelPulls      = 5 // of a namespace that has the agent to itself; any other can always have one
	defaultPullTimeout = 30 * time.Minute
)

var errPruneLater = errors.New("a pull was interrupted recently")

// pullKey identifies the requests that share a pull. It includes the credentials, so that a wrong Secret fails only its own units.
type pullKey struct{ image, namespace, credentials string }

// sharedPull is a pull in its own goroutine. It is in Store.pulls as long as a request may join it.
type sharedPull struct {
	cancel  context.CancelFunc
	waiters int // guarded by Store.mu

	started chan struct{} // closed once it has a slot
	done    chan struct{} // closed once id and err are set
	id      string
	err     error
}

// joinPull starts or joins a pull, and returns the image's ID. The last request to leave cancels the pull and waits for its goroutine.
func (s *Store) joinPull(ctx context.Context, r Request, credentials []pullsecret.Credential) (string, error) {
	if err := ctx.Err(); err != nil {
		return "", err
	}
	key := pullKey{r.Image, r.Namespace, fingerprint(credentials)}
	s.mu.Lock()
	p := s.pulls[key]
	if p == nil {
		detached, cancel := context.WithCancel(context.WithoutCancel(ctx))
		p = &sharedPull{cancel: cancel, started: make(chan struct{}), done: make(chan struct{})}
		s.pulls[key] = p
		go func() {
			defer close(p.done)
			p.id, p.err = s.pull(detached, r, credentials, p.started)
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.pulls[key] == p {
				delete(s.pulls, key)
			}
		}()
	}
	p.waiters++
	s.mu.Unlock()

	defer s.leavePull(key, p)
	p.reportWait(ctx, r)
	select {
	case <-p.done:
		return p.id, p.err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// reportWait tells a request if the pull has to wait for a slot, and when that is over.
func (p *sharedPull) reportWait(ctx context.Context, r Request) {
	if r.Waiting == nil {
		return
	}
	slow, resume := time.After(time.Second), func() {}
	for {
		select {
		case <-slow:
			resume = r.Waiting()
		case <-p.started:
			resume()
			return
		case <-ctx.Done():
			return
		}
	}
}

func (s *Store) leavePull(key pullKey, p *sharedPull) {
	s.mu.Lock()
	p.waiters--
	last := p.waiters == 0
	if last && s.pulls[key] == p {
		delete(s.pulls, key)
	}
	s.mu.Unlock()
	if last {
		p.cancel()
		<-p.done
	}
}

// pull pulls an image once, and records who may use it and whether it is new on the machine.
func (s *Store) pull(ctx context.Context, r Request, credentials []pullsecret.Credential, started chan<- struct{}) (string, error) {
	release, err := s.slots.Acquire(ctx, r.Namespace)
	if err != nil {
		return "", err
	}
	defer release()
	close(started)
	before, err := s.list(ctx)
	if err != nil {
		return "", err
	}
	foreign := s.inventory.foreign(before)

	// The random suffix gives each pull an intent of its own. Otherwise a pull of a moved tag would withdraw the intent of an interrupted
	// pull, and with it the restriction of the version that the interrupted pull has stored.
	listBefore := func(context.Context) ([]*runtimeapi.Image, error) { return before, nil }
	record, err := s.access.Begin(ctx, r.Image+"@"+rand.Text(), r.Secret != nil, listBefore)
	if err != nil {
		return "", fmt.Errorf("record the pull: %w", err)
	}
	defer record.Close()

	began := time.Now()
	ref, failure := s.tryCredentials(ctx, r.Image, credentials)
	if failure != nil && (failure.interrupted || ctx.Err() != nil) {
		s.noteInterruption() // the intent stays
		return "", failure
	}
	ctx = context.WithoutCancel(ctx) // the outcome is recorded even if no request waits for it
	if failure != nil {
		// A pull can fail after the runtime has stored the image.
		image, err := s.status(ctx, r.Image)
		if err == nil && r.Secret != nil {
			err = record.Failed(ctx, image)
		}
		if err != nil {
			s.logger.Warn("record a failed pull", zap.String("image", r.Image), zap.Error(err))
		}
		return "", failure
	}
	image, err := s.status(ctx, ref) // not by name, since another pull may have moved the tag
	if err != nil {
		return "", err
	}
	if image == nil {
		return "", errVanished
	}
	if !foreign[image.GetId()] {
		s.inventory.add(image.GetId())
	}
	if err := record.Succeeded(ctx, image, new(identity(r.Namespace))); err != nil {
		return "", fmt.Errorf("record the pull: %w", err)
	}
	s.logger.Info("pulled an image", zap.String("image", r.Image), zap.String("id", image.GetId()), zap.Duration("took", time.Since(began)))
	return image.GetId(), nil
}

// tryCredentials calls PullImage with each credential until one is accepted. It returns an ID or a digest, depending on the runtime.
func (s *Store) tryCredentials(ctx context.Context, image string, credentials []pullsecret.Credential) (string, *pullError) {
	ctx, cancel := context.WithTimeout(ctx, s.pullTimeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	var failure *pullError
	for _, c := range credentials {
		ref, err := s.rt.PullImage(ctx, &runtimeapi.ImageSpec{Image: image, UserSpecifiedImage: image}, c.Auth, nil)
		if err == nil {
			return ref, nil
		}
		if !time.Now().Before(deadline) { // the runtime may notice that before ctx does
			message := fmt.Sprintf("the pull has not finished within %s: check the registry, or raise Host.PullTimeout", s.pullTimeout)
			return "", &pullError{message: message, transient: true, interrupted: true, timedOut: true}
		}
		failure = newPullError(err, c.Auth, image)
		if failure.transient {
			break
		}
	}
	return "", failure
}

func (s *Store) noteInterruption() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.interrupted = time.Now()
}

// pruneAccess removes the access records of images that are gone, and settles the intents of interrupted pulls. It first leaves the
// runtime time to finish or abandon those.
func (s *Store) pruneAccess(ctx context.Context) error {
	err := s.access.Prune(ctx, func(ctx context.Context) ([]*runtimeapi.Image, error) {
		s.mu.Lock()
		recent := time.Since(s.interrupted) < collectInterval
		s.mu.Unlock()
		if recent {
			return nil, errPruneLater
		}
		return s.list(ctx)
	})
	if errors.Is(err, errPruneLater) {
		return nil
	}
	return err
}
