package images

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/container/internal/shares"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/image/pullrecord"
	"github.com/keelson-dev/keelson/internal/image/pullsecret"
	"github.com/keelson-dev/keelson/internal/rungroup"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

const (
	accessDir     = "access"      // below Config.Dir
	inventoryFile = "pulled.json" // below Config.Dir

	queryTimeout = 30 * time.Second // for a call that only reads from the runtime
	pullAttempts = 3
	firstBackoff = time.Second // doubles with each attempt
)

// Store manages the images of one agent. It is safe for concurrent use.
type Store struct {
	rt           kruntime.Runtime
	logger       *zap.Logger
	storesImages bool // without it, the fields below are unset

	access      *pullrecord.Store
	inventory   *inventory
	slots       *shares.Slots // for pulls
	pullTimeout time.Duration
	diskUsage   func(path string) (percent float64, err error)

	mu          sync.Mutex
	pulls       map[pullKey]*sharedPull
	interrupted time.Time // when a pull last ended without a result from the runtime
}

// Config describes a Store.
type Config struct {
	Dir    string      // for its records; it is created if necessary
	Logger *zap.Logger // nil discards the log

	PullTimeout time.Duration // 0 means defaultPullTimeout
}

// Open reads the records. It does not call the runtime.
func Open(rt kruntime.Runtime, cfg Config) (*Store, error) {
	s := &Store{rt: rt, logger: cmp.Or(cfg.Logger, zap.NewNop())}
	if reporter, ok := rt.(kruntime.CapabilityReporter); !ok || !reporter.Capabilities().Images {
		return s, nil
	}
	if cfg.Dir == "" {
		return nil, errors.New("images: Config.Dir is empty: want a directory for the records of pulls")
	}
	if err := files.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the directory for the records of image pulls: %w", err)
	}
	inventory, err := openInventory(filepath.Join(cfg.Dir, inventoryFile), s.logger)
	if err != nil {
		return nil, fmt.Errorf("read the list of pulled images: %w", err)
	}
	root, err := os.OpenRoot(cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("open the records of image pulls: %w", err)
	}
	s.storesImages = true
	s.access = pullrecord.New(root, accessDir)
	s.inventory = inventory
	s.slots = shares.New(parallelPulls - 1)
	s.pullTimeout = cmp.Or(cfg.PullTimeout, defaultPullTimeout)
	s.diskUsage = diskUsage
	s.pulls = map[pullKey]*sharedPull{}
	s.interrupted = time.Now() // the previous process may have crashed in a pull
	return s, nil
}

// Request asks for an image.
type Request struct {
	Image     string
	Namespace string         // of the unit
	Secret    *corev1.Secret // with credentials; may be nil
	Always    bool           // pull it even if it is present, and fail if the pull fails
	Pulling   func()         // called before a pull, at most once and by the goroutine of Ensure; may be nil

	// Waiting is called by that goroutine if the pull must wait for others. The function that it returns is called when the pull begins. It
	// may be nil.
	Waiting func() (resume func())
}

// Ensure makes an image present, and returns the reference with which to create a container. The image is not removed until release is
// called, nor while it has a container.
//
// Create the container with ref and not with r.Image, which may by then name an image that the namespace must not use. It is safe to
// call release more than once. It is nil if there is an error.
func (s *Store) Ensure(ctx context.Context, r Request) (ref string, release func(), err error) {
	if !s.storesImages {
		if r.Secret != nil {
			return "", nil, fmt.Errorf("pull Secret %q: this runtime does not pull images: remove the Secret, or use a runtime such as containerd",
				r.Secret.Name)
		}
		return r.Image, func() {}, nil // the runtime resolves the name when it creates the container
	}
	if r.Image == "" {
		return "", nil, errors.New("the image is empty: this runtime needs one, such as registry.example.com/app:1.0")
	}
	credentials, err := credentialsFor(r.Secret, r.Image)
	if err != nil {
		return "", nil, err
	}
	if r.Pulling != nil {
		r.Pulling = sync.OnceFunc(r.Pulling)
	}
	for attempt := 1; ; attempt++ {
		id, err := s.ensureOnce(ctx, r, credentials)
		if err == nil {
			return id, sync.OnceFunc(func() { s.inventory.release(id) }), nil
		}
		if attempt < pullAttempts && isWorthRepeating(err) && rungroup.Sleep(ctx, firstBackoff<<(attempt-1)) {
			continue
		}
		return "", nil, fmt.Errorf("image %q: %w", r.Image, cmp.Or(ctx.Err(), err))
	}
}

// ensureOnce returns the ID of an image that it holds for the caller.
func (s *Store) ensureOnce(ctx context.Context, r Request, credentials []pullsecret.Credential) (string, error) {
	var present string
	if !r.Always {
		var err error
		if present, err = s.holdIfAllowed(ctx, r); err != nil {
			return "", err
		}
		if present != "" && !isLatest(r.Image) {
			return present, nil
		}
	}
	if isID(r.Image) { // the message does not reveal whether the image is present
		return "", fmt.Errorf("an image ID cannot be pulled for namespace %q: want a name with a tag or a digest", r.Namespace)
	}
	if r.Pulling != nil {
		r.Pulling()
	}
	id, err := s.joinPull(ctx, r, credentials)
	if present != "" {
		if ctx.Err() == nil && isTransient(err) {
			s.logger.Warn("using the present image because the pull failed", zap.String("image", r.Image), zap.Error(err))
			return present, nil
		}
		defer s.inventory.release(present)
	}
	if err != nil {
		return "", err
	}
	image, err := s.hold(ctx, id)
	if err == nil && image == nil {
		err = errVanished
	}
	return image.GetId(), err
}

// holdIfAllowed holds the image and returns its ID, if it is present and the namespace may use it.
func (s *Store) holdIfAllowed(ctx context.Context, r Request) (string, error) {
	image, err := s.hold(ctx, r.Image)
	if image == nil {
		return "", err
	}
	allowed, err := s.allows(ctx, r, image)
	if !allowed {
		s.inventory.release(image.GetId())
		return "", err
	}
	return image.GetId(), nil
}

// allows reports whether the namespace may use a present image. The records are kept by repository, so the image's own names are looked up.
func (s *Store) allows(ctx context.Context, r Request, image *runtimeapi.Image) (bool, error) {
	names := slices.Concat(image.GetRepoTags(), image.GetRepoDigests())
	if len(names) == 0 {
		// containerd registers the ID of an image before its names, and without a name the intent of its pull does not apply.
		if s.slots.Busy() {
			return false, nil
		}
		names = []string{r.Image}
	}
	for _, name := range names {
		allowed, err := s.access.Allows(ctx, name, image, []pullrecord.Secret{identity(r.Namespace)})
		if err != nil {
			return false, fmt.Errorf("read the records of image pulls: %w", err)
		}
		if allowed {
			return true, nil
		}
	}
	return false, nil
}

// hold looks up an image and protects it from removal. It returns nil if the image is not present.
func (s *Store) hold(ctx context.Context, name string) (*runtimeapi.Image, error) {
	for {
		removals := s.inventory.removalCount()
		image, err := s.status(ctx, name)
		if image == nil {
			return nil, err
		}
		held, err := s.inventory.hold(ctx, image.GetId(), removals)
		if err != nil {
			return nil, err
		}
		if held {
			return image, nil
		}
	}
}

// status returns nil if the image is not present.
func (s *Store) status(ctx context.Context, name string) (*runtimeapi.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	response, err := s.rt.ImageStatus(ctx, &runtimeapi.ImageSpec{Image: name, UserSpecifiedImage: name}, false)
	if err != nil {
		return nil, err
	}
	return response.GetImage(), nil
}

func (s *Store) list(ctx context.Context) ([]*runtimeapi.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	return s.rt.ListImages(ctx, nil)
}

// identity stands for a namespace in the access records.
func identity(namespace string) pullrecord.Secret {
	return pullrecord.Secret{UID: namespace, Hash: namespace}
}

// isLatest reports whether name has the tag latest or implies it.
func isLatest(name string) bool {
	if strings.Contains(name, "@") || isID(name) {
		return false
	}
	_, tag, tagged := strings.Cut(name[strings.LastIndexByte(name, '/')+1:], ":")
	return !tagged || tag == "latest"
}

// isID reports whether name is an image ID, which a pull would mistake for an image on Docker Hub.
func isID(name string) bool {
	sum, err := hex.DecodeString(strings.TrimPrefix(name, "sha256:"))
	return err == nil && len(sum) == sha256.Size
}
