package seal

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"sync"
)

// Data on disk is encrypted with AES-256-GCM. A Key's secret encrypts nothing itself: a subkey is derived from it and a random salt
// (HKDF-SHA256, RFC 5869) for each snapshot file, and for the log each time it is opened and again after entriesPerSalt entries. So there
// is no practical limit on how much one Key can encrypt.
//
// An entry has a random nonce of 96 bits. Among 2^28 nonces under one subkey, the probability of a collision is below 2^-40; NIST SP
// 800-38D (8.3) requires 2^-32. Nonces are random rather than counted, since a clone of a running machine would continue from the same
// counter. The additional authenticated data of an entry is the directory's ID, its index, its term and its type, so an entry that was
// moved, or comes from another directory, is rejected.
const (
	saltSize       = 16
	nonceSize      = 12
	tagSize        = 16
	entriesPerSalt = 1 << 28
)

// The purposes of subkeys, so that data encrypted for one purpose is not accepted for another.
const (
	forEntries   = "keelson log entries 1"
	forSnapshots = "keelson snapshot file 1"
)

// Key is a secret of keySize bytes with a name of at most 255 bytes.
type Key struct {
	ID     string
	Secret []byte
}

// keySize is the key size of AES-256.
const keySize = 32

// Keyring holds the keys. It defines the errors: a Sealer returns them unchanged.
type Keyring interface {
	// Current returns the key to encrypt with from now on. A key without a name disables encryption.
	Current(ctx context.Context) (Key, error)
	// Key returns the named key.
	Key(ctx context.Context, id string) (Key, error)
	// Wrong returns the error for intact data that the named key cannot decrypt.
	Wrong(id string) error
}

// Sealer encrypts for one directory, if its keyring has a current key.
type Sealer struct {
	keys Keyring
	dir  uint64

	mu      sync.Mutex
	current *subkey              // seals entries; nil if they are not encrypted
	left    int                  // how many more entries current may seal
	known   map[subkeyID]*subkey // subkeys that have opened entries
}

type subkeyID struct {
	key     string
	salt    [saltSize]byte
	purpose string
}

type subkey struct {
	subkeyID
	secret Key
	aead   cipher.AEAD
}

// maxKnown bounds the cached subkeys. There is one for each time the log was opened since its oldest entry.
const maxKnown = 1024

// New asks the keyring for the current key.
func New(ctx context.Context, keys Keyring, dir uint64) (*Sealer, error) {
	s := &Sealer{keys: keys, dir: dir, known: map[subkeyID]*subkey{}}
	return s, s.Rotate(ctx)
}

// Rotate switches to the keyring's current key.
func (s *Sealer) Rotate(ctx context.Context) error {
	key, err := s.keys.Current(ctx)
	if err != nil || key.ID == "" {
		return err
	}
	next, err := newSubkey(key, forEntries)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.use(next)
	return nil
}

// use seals entries with k. The caller holds the lock.
func (s *Sealer) use(k *subkey) {
	s.current, s.left = k, entriesPerSalt
	s.remember(k)
}

func (s *Sealer) remember(k *subkey) {
	if len(s.known) >= maxKnown {
		clear(s.known)
	}
	s.known[k.subkeyID] = k
}

// newSubkey derives a subkey with a new salt.
func newSubkey(key Key, purpose string) (*subkey, error) {
	id := subkeyID{key: key.ID, purpose: purpose}
	if _, err := rand.Read(id.salt[:]); err != nil {
		return nil, err
	}
	return deriveSubkey(key, id)
}

func deriveSubkey(key Key, id subkeyID) (*subkey, error) {
	derived, err := hkdf.Key(sha256.New, key.Secret, id.salt[:], id.purpose, keySize)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(derived)
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		return nil, err
	}
	return &subkey{id, key, aead}, nil
}

// find returns the named subkey, deriving it from the keyring if necessary.
func (s *Sealer) find(ctx context.Context, id subkeyID) (*subkey, error) {
	s.mu.Lock()
	k := s.known[id]
	s.mu.Unlock()
	if k != nil {
		return k, nil
	}
	key, err := s.keys.Key(ctx, id.key)
	if err != nil {
		return nil, err
	}
	if k, err = deriveSubkey(key, id); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.remember(k)
	return k, nil
}

// forEntry returns the subkey for the next entry, or nil if it is not encrypted.
func (s *Sealer) forEntry() (*subkey, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		return nil, nil
	}
	if s.left == 0 {
		next, err := newSubkey(s.current.secret, forEntries)
		if err != nil {
			return nil, err
		}
		s.use(next)
	}
	s.left--
	return s.current, nil
}

// CurrentKey returns the name of the key that entries are encrypted with; it is empty if they are not.
func (s *Sealer) CurrentKey() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		return ""
	}
	return s.current.key
}
