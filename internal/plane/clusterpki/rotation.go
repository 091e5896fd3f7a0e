package clusterpki

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/store"
)

// The steps of a rotation. The first two also name the phase that follows them.
const (
	StepTrust  = "trust"
	StepIssue  = "issue"
	StepRetire = "retire"
	StepCancel = "cancel"
)

// maxBridges is how many rotations back a client's CA may be and still verify the control plane.
const maxBridges = 3

// ErrNotNow marks a step that the phase of the rotation does not allow, and ErrInvalid a request that is never valid.
var (
	ErrNotNow  = errors.New("not possible now")
	ErrInvalid = errors.New("invalid request")
)

// rotationRecord is the stored state of the current rotation, and what remains of earlier ones.
type rotationRecord struct {
	For       string   `json:"for"` // the hash of the issuing CA; replacing that CA manually voids the record
	Step      string   `json:"step,omitempty"`
	OtherCert []byte   `json:"otherCert,omitempty"`
	OtherKey  []byte   `json:"otherKey,omitempty"`
	Bridges   []byte   `json:"bridges,omitempty"` // PEM: each CA signed by its predecessor, newest first
	Former    []string `json:"former,omitempty"`  // the hashes of retired CAs
}

func parseRotation(data []byte, ca *authority) (r rotationRecord, other *authority, err error) {
	if len(data) > 0 {
		err = json.Unmarshal(data, &r)
	}
	switch {
	case err == nil && r.For != ca.hash:
		return rotationRecord{}, nil, nil
	case err == nil && r.Step != "":
		other, err = parseAuthority(r.OtherCert, r.OtherKey)
	}
	if err != nil {
		return r, nil, fmt.Errorf("%s: %w", rotationKey, err)
	}
	return r, other, nil
}

// writes returns the operations that store the record with the two CAs. other may be nil.
func (r rotationRecord) writes(ca, other *authority) ([]store.Op, error) {
	ops, err := caIn(nil, "ca").writes(ca)
	r.For, r.OtherCert, r.OtherKey = ca.hash, nil, nil
	if err == nil && other != nil {
		r.OtherCert = other.fullPEM()
		r.OtherKey, err = other.KeyPEM()
	}
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(r)
	return append(ops, put(rotationKey, data)), err
}

// Rotation returns the last step of the rotation in progress, and the hash of the trusted CA that is not Hash. Both are
// empty if there is no rotation.
func (c *Credentials) Rotation() (step, other string) {
	s := c.state.Load()
	for _, a := range s.anchors() {
		if a != s.presenter() {
			other = a.hash
		}
	}
	return s.rotation.Step, other
}

// Trust begins a rotation: it adds a CA to those that are trusted. Without PEM data it generates one.
func (c *Credentials) Trust(ctx context.Context, certPEM, keyPEM []byte) error {
	next, err := c.nextCA(certPEM, keyPEM)
	if err != nil {
		return fmt.Errorf("%w: the new CA: %w", ErrInvalid, err)
	}
	return c.change(ctx, func(s *state) ([]store.Op, error) {
		switch r := s.rotation; {
		case r.Step != "":
			return nil, s.wrongStep()
		case next.hash == s.ca.hash:
			return nil, fmt.Errorf("%w: the new CA has the key of the current one: want a new key", ErrInvalid)
		default:
			r.Step = StepTrust
			return r.writes(s.ca, next)
		}
	})
}

func (c *Credentials) nextCA(certPEM, keyPEM []byte) (*authority, error) {
	if len(certPEM)+len(keyPEM) == 0 {
		return newCA(rotatedCAPrefix+strings.ToLower(rand.Text()[:8]), c.cfg.Lifetime)
	}
	next, err := parseAuthority(certPEM, keyPEM)
	if err != nil {
		return nil, err
	}
	if n := len(next.chain) + 1; n < strings.Count(string(certPEM), "-----BEGIN CERTIFICATE-----") {
		return nil, fmt.Errorf("certificate %d did not sign certificate %d: want the CA first, then its issuers in order", n+1, n)
	}
	return next, next.verifiableBy(next, c.cfg.Hosts)
}

// Switch makes the CA that Trust added the issuing one.
func (c *Credentials) Switch(ctx context.Context) error {
	return c.change(ctx, func(s *state) ([]store.Op, error) {
		r := s.rotation
		if r.Step != StepTrust {
			return nil, s.wrongStep()
		}
		if err := s.other.verifiableBy(s.other, c.cfg.Hosts); err != nil {
			return nil, fmt.Errorf("%w: the new CA is no longer usable, so cancel the rotation: %w", ErrNotNow, err)
		}
		r.Step, r.Bridges = StepIssue, nil
		// A path length constraint on the old CA rules the cross-signed certificate out.
		if bridge, err := s.ca.crossSign(s.other); err == nil && s.other.verifiableBy(s.ca, c.cfg.Hosts, bridge) == nil {
			r.Bridges = append(encode(bridge), encode(s.bridges[:min(len(s.bridges), maxBridges-1)]...)...)
		}
		return r.writes(s.other, s.ca)
	})
}

// Retire ends the trust in the previous CA and deletes its key. It fails if check does.
// It deletes tokens in the same transaction, since their holders would get the key of the new CA.
func (c *Credentials) Retire(ctx context.Context, tokens store.DeleteRequest, check func() error) error {
	return c.change(ctx, func(s *state) ([]store.Op, error) {
		r := s.rotation
		if r.Step != StepIssue {
			return nil, s.wrongStep()
		}
		// Files of the previous CA would count as a manual replacement at the next start.
		if err := errors.Join(check(), c.saveFiles()); err != nil {
			return nil, err
		}
		r.Step, r.Former = "", append(slices.Clone(r.Former), s.other.hash)
		ops, err := r.writes(s.ca, nil)
		return append(ops, store.Op{Delete: &tokens}), err
	})
}

// Cancel undoes Trust.
func (c *Credentials) Cancel(ctx context.Context) error {
	return c.change(ctx, func(s *state) ([]store.Op, error) {
		r := s.rotation
		if r.Step != StepTrust {
			return nil, s.wrongStep()
		}
		r.Step = ""
		return r.writes(s.ca, nil)
	})
}

func (s *state) wrongStep() error {
	switch s.rotation.Step {
	case StepTrust:
		return fmt.Errorf("%w: a new CA is trusted, so the next step is %q or %q", ErrNotNow, StepIssue, StepCancel)
	case StepIssue:
		return fmt.Errorf("%w: the new CA issues certificates, so the next step is %q", ErrNotNow, StepRetire)
	}
	return fmt.Errorf("%w: no rotation is in progress, so the next step is %q", ErrNotNow, StepTrust)
}
