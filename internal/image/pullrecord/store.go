package pullrecord

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/image/imageref"
)

const (
	recordSuffix = ".record"
	intentSuffix = ".intent"
	maxSecrets   = 100 // for each repository of an image; the oldest are dropped
)

// Store keeps the records of one kubelet in a directory.
type Store struct {
	root *os.Root
	dir  string

	lock        chan struct{}   // holds a token while the directory or the fields below are in use
	pulling     map[string]int  // pulls in progress, by the file of their intent
	interrupted map[string]bool // intents that also cover a pull without an outcome, which may have stored another version of the tag
	begun       int             // pulls with an intent so far
}

// Secret identifies an entry of a pull secret.
type Secret struct {
	UID  string `json:"uid"`
	Hash string `json:"hash"` // of the username and password
}

// NewSecret returns the identity of a credential in the Secret with the given UID.
func NewSecret(uid, username, password string) Secret {
	return Secret{UID: uid, Hash: hash(username + "\x00" + password)}
}

// record specifies which pods may use an image, by repository.
type record map[string]access

type access struct {
	Public  bool     `json:"public,omitempty"`
	Secrets []Secret `json:"secrets,omitempty"`
}

// intent is a pull with a secret whose outcome has not been recorded.
type intent struct {
	Repository string   `json:"repository"` // empty if the file is corrupt: it may be any
	Public     []string `json:"public"`     // IDs of the images that all pods could use before the pull
}

// Lister lists the runtime's images.
type Lister func(context.Context) ([]*runtimeapi.Image, error)

// New returns the Store in dir below root. The directory is created by the first pull with a secret.
func New(root *os.Root, dir string) *Store {
	return &Store{root: root, dir: dir, lock: make(chan struct{}, 1), pulling: map[string]int{}, interrupted: map[string]bool{}}
}

// Allows reports whether a pod with these secrets may use the image, under the given name, without pulling it.
func (s *Store) Allows(ctx context.Context, name string, image *runtimeapi.Image, secrets []Secret) (bool, error) {
	if err := s.acquire(ctx); err != nil {
		return false, err
	}
	defer s.release()
	r, err := s.record(image.GetId())
	if err != nil {
		return false, err
	}
	if r == nil {
		_, intents, err := s.list()
		return err == nil && !pending(intents, image, name), err
	}
	repository := imageref.Repository(name)
	a := r[repository]
	if a.Public || slices.ContainsFunc(secrets, func(have Secret) bool { return slices.Contains(a.Secrets, have) }) {
		return true, nil
	}
	for _, have := range secrets {
		// A copy or a rotation of a recorded Secret. Recording it keeps the pod entitled when the copy is rotated in turn.
		if slices.ContainsFunc(a.Secrets, func(known Secret) bool { return known.Hash == have.Hash || known.UID == have.UID }) {
			_ = s.grant(image.GetId(), r, repository, &have) // a full disk must not stop a pod that is entitled
			return true, nil
		}
	}
	return false, nil
}

// Pull is a pull in progress.
type Pull struct {
	store   *Store
	name    string
	file    string // of its intent; empty if it has none
	settled bool
}

// Begin is called before an image is pulled. The caller closes the Pull.
func (s *Store) Begin(ctx context.Context, name string, withSecret bool, list Lister) (*Pull, error) {
	if !withSecret {
		return &Pull{store: s, name: name}, nil
	}
	images, err := list(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.acquire(ctx); err != nil {
		return nil, err
	}
	defer s.release()
	records, intents, err := s.list()
	if err != nil {
		return nil, err
	}
	file := hash(name) + intentSuffix
	if _, ok := intents[file]; !ok {
		next := intent{Repository: imageref.Repository(name)}
		for _, image := range images {
			if !records[recordFile(image.GetId())] && !pending(intents, image, "") {
				next.Public = append(next.Public, image.GetId())
			}
		}
		if err := s.write(file, next); err != nil {
			return nil, err
		}
	} else if s.pulling[file] == 0 {
		s.interrupted[file] = true // perhaps by a crash
	}
	s.pulling[file]++
	s.begun++
	return &Pull{store: s, name: name, file: file}, nil
}

// Succeeded records that the image was pulled with the secret. Nil means anonymously, or with the node's credentials.
func (p *Pull) Succeeded(ctx context.Context, image *runtimeapi.Image, secret *Secret) error {
	return p.settle(ctx, image, func(r record) error { return p.store.grant(image.GetId(), r, imageref.Repository(p.name), secret) })
}

// Failed records that the runtime has given up the pull. The image is the one that the runtime now has under the name, or nil. An image
// that is loaded onto the node afterwards is available to all pods.
func (p *Pull) Failed(ctx context.Context, image *runtimeapi.Image) error {
	return p.settle(ctx, image, func(r record) error {
		if r != nil {
			return nil
		}
		return p.store.write(recordFile(image.GetId()), record{})
	})
}

// settle calls restricted with the image's record, or nil, unless the image is available to all. Then it withdraws the intent.
func (p *Pull) settle(ctx context.Context, image *runtimeapi.Image, restricted func(record) error) error {
	s := p.store
	if err := s.acquire(ctx); err != nil {
		return err
	}
	defer s.release()
	r, err := s.record(image.GetId())
	if err != nil {
		return err
	}
	_, intents, err := s.list()
	if err != nil {
		return err
	}
	if image != nil && (r != nil || pending(intents, image, p.name)) {
		if err := restricted(r); err != nil {
			return err
		}
	}
	p.settled = true
	if s.pulling[p.file] == 1 && !s.interrupted[p.file] {
		return s.remove(p.file)
	}
	return nil
}

// Close ends the pull. Without a call of Succeeded or Failed its intent stays until Prune, since the runtime may store the image anyway.
func (p *Pull) Close() {
	if p.file == "" {
		return
	}
	s := p.store
	s.lock <- struct{}{}
	defer s.release()
	if !p.settled {
		s.interrupted[p.file] = true
	}
	if s.pulling[p.file]--; s.pulling[p.file] == 0 {
		delete(s.pulling, p.file)
	}
}

// Prune removes the records of images that are gone, and replaces the intents of interrupted pulls with records that allow no pod. It does
// nothing while a pull with a secret is in progress.
func (s *Store) Prune(ctx context.Context, list Lister) error {
	if err := s.acquire(ctx); err != nil {
		return err
	}
	records, intents, err := s.list()
	begun, busy := s.begun, len(s.pulling) > 0
	s.release()
	if err != nil || busy || len(records)+len(intents) == 0 {
		return err
	}
	images, err := list(ctx)
	if err != nil {
		return err
	}
	if err := s.acquire(ctx); err != nil {
		return err
	}
	defer s.release()
	if s.begun != begun {
		return nil // the list may be stale
	}
	for _, image := range images {
		file := recordFile(image.GetId())
		if _, err := s.root.Stat(path.Join(s.dir, file)); err != nil && pending(intents, image, "") {
			if err := s.write(file, record{}); err != nil {
				return err
			}
		}
		delete(records, file)
	}
	var errs []error
	for file := range records {
		errs = append(errs, s.remove(file))
	}
	for file := range intents {
		errs = append(errs, s.remove(file))
	}
	clear(s.interrupted)
	return errors.Join(errs...)
}

// pending reports whether an image may stem from one of the intents. The name, if any, is one that the runtime resolves to the image.
func pending(intents map[string]intent, image *runtimeapi.Image, name string) bool {
	names := slices.Concat([]string{name}, image.GetRepoTags(), image.GetRepoDigests())
	for _, i := range intents {
		// A runtime may resolve a short name to any registry, so only the last element is compared.
		same := func(n string) bool { return n != "" && path.Base(imageref.Repository(n)) == path.Base(i.Repository) }
		if !slices.Contains(i.Public, image.GetId()) && (i.Repository == "" || slices.ContainsFunc(names, same)) {
			return true
		}
	}
	return false
}

// grant adds a secret to an image's record r, which may be nil. A nil secret makes the repository public.
func (s *Store) grant(id string, r record, repository string, secret *Secret) error {
	a := r[repository]
	switch {
	case a.Public, secret != nil && slices.Contains(a.Secrets, *secret):
		return nil
	case secret == nil:
		a = access{Public: true}
	default:
		a.Secrets = append(a.Secrets[max(len(a.Secrets)+1-maxSecrets, 0):], *secret)
	}
	if r == nil {
		r = record{}
	}
	r[repository] = a
	return s.write(recordFile(id), r)
}

// record returns nil if the image has none.
func (s *Store) record(id string) (record, error) {
	data, err := s.root.ReadFile(path.Join(s.dir, recordFile(id)))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var r record
	if valid := json.Unmarshal(data, &r) == nil; !valid || r == nil {
		r = record{}
	}
	return r, nil
}

// list returns the files of the records, and the intents by file.
func (s *Store) list() (map[string]bool, map[string]intent, error) {
	entries, err := fs.ReadDir(s.root.FS(), s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, err
	}
	records, intents := map[string]bool{}, map[string]intent{}
	for _, e := range entries {
		switch {
		case strings.HasSuffix(e.Name(), recordSuffix):
			records[e.Name()] = true
		case strings.HasSuffix(e.Name(), intentSuffix):
			data, err := s.root.ReadFile(path.Join(s.dir, e.Name()))
			if err != nil {
				return nil, nil, err
			}
			var i intent
			if json.Unmarshal(data, &i) != nil {
				i = intent{}
			}
			intents[e.Name()] = i
		}
	}
	return records, intents, nil
}

func (s *Store) write(file string, value any) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	if err := files.MkdirAllIn(s.root, s.dir, 0o700); err != nil {
		return err
	}
	return files.Replace(s.root, path.Join(s.dir, file), data, 0o600)
}

func (s *Store) remove(file string) error {
	if err := s.root.Remove(path.Join(s.dir, file)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (s *Store) acquire(ctx context.Context) error {
	select {
	case s.lock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Store) release() { <-s.lock }

func recordFile(id string) string { return hash(id) + recordSuffix }

func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}
