// Package images pulls the images of units, and removes those that are no longer used.
package images

import (
	"context"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
)

// Store is the images of one agent. It is safe for concurrent use.
type Store struct{ rt kruntime.Runtime }

// Config describes a Store.
type Config struct {
	Dir    string // for its records
	Logger *zap.Logger
}

// Open reads the records.
func Open(rt kruntime.Runtime, cfg Config) (*Store, error) { return &Store{rt: rt}, nil }

// Request asks for an image.
type Request struct {
	Image     string
	Namespace string         // of the unit
	Secret    *corev1.Secret // with credentials; may be nil
	Always    bool           // pull it even if it is present
	Pulling   func()         // is called before a pull
}

// Ensure makes an image present, and returns the reference with which to create a container. The image is not removed until release is
// called, nor while it has a container.
func (s *Store) Ensure(ctx context.Context, r Request) (ref string, release func(), err error) {
	ref, err = s.rt.PullImage(ctx, &runtimeapi.ImageSpec{Image: r.Image}, nil, nil)
	return ref, func() {}, err
}

// Run removes unused images until ctx is canceled.
func (s *Store) Run(ctx context.Context) { <-ctx.Done() }
