package clusterpki

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/files"
)

// trustFile is the name of a savedTrust in Config.Dir.
const trustFile = "trust.json"

// savedTrust holds the data that a member needs to verify clients when it starts without quorum. Its store then has only its last snapshot,
// which may lack the CAs and any revocation. It holds no secret.
type savedTrust struct {
	Anchors string            `json:"anchors"`
	Bridges string            `json:"bridges,omitempty"`
	Revoked map[string]uint32 `json:"revoked,omitempty"` // generations by user
}

// SaveTrust brings a member's file for OpenSaved up to date. If it cannot, it removes the file, which would accept revoked certificates.
func (c *Credentials) SaveTrust() {
	if c.cfg.Dir == "" || c.cfg.Store.Name() == "" {
		return
	}
	c.saving <- struct{}{}
	defer func() { <-c.saving }()
	s := c.state.Load()
	saved := savedTrust{Anchors: string(s.anchorsPEM()), Bridges: string(encode(s.bridges...)), Revoked: map[string]uint32{}}
	for user, r := range s.revoked {
		saved.Revoked[user] = r.generation
	}
	data, _ := json.Marshal(saved) // cannot fail
	path := filepath.Join(c.cfg.Dir, trustFile)
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, data) {
		return
	}
	if err := files.ReplacePath(path, data, 0o600); err != nil {
		c.cfg.Logger.Warn("cannot save the trusted CAs: after a restart without quorum, this member will serve only health checks",
			zap.Error(err), zap.NamedError("removal", files.RemoveAll(path)))
	}
}

// OpenSaved returns a serving configuration and an authenticator from the files in cfg.Dir alone, and writes nothing. The authenticator
// is nil if SaveTrust has left no file. Without a CA, the serving certificate is from a temporary one, which suffices for probes.
func OpenSaved(cfg Config) (*tls.Config, authn.Authenticator, error) {
	cfg.Lifetime = cmp.Or(cfg.Lifetime, DefaultLifetime)
	ca, saved := readSaved(cfg.Dir)
	c := &Credentials{cfg: cfg}
	s := &state{bridges: trust.ParseCertificates([]byte(saved.Bridges)), revoked: map[string]revocation{}}
	for user, generation := range saved.Revoked {
		s.revoked[user] = revocation{generation: generation}
	}
	var err error
	if s.ca, err = c.usable(ca, clusterCAName); err != nil {
		return nil, nil, err
	}
	c.state.Store(s)
	if c.server, err = c.newLeaf(pki.Request{CommonName: trust.APIServerUser, Hosts: cfg.Hosts}, byPresenter); err != nil {
		return nil, nil, err
	}
	if saved.Anchors == "" {
		return c.ServerTLS(), nil, nil
	}
	verifier := authn.Certificates(trust.PoolOf(trust.ParseCertificates([]byte(saved.Anchors))))
	return c.ServerTLS(), authn.Func(func(r *http.Request) (authn.User, bool, error) {
		user, ok, err := verifier.Authenticate(r)
		if ok && s.isRevoked(r.TLS.PeerCertificates[0]) {
			return authn.User{}, false, fmt.Errorf("%w: the client certificate of %q is revoked", authn.ErrInvalid, user.Name)
		}
		return user, ok, err
	}), nil
}

// readSaved returns zero values for missing or unreadable data. Open reports or repairs it once there is quorum.
func readSaved(path string) (ca *authority, saved savedTrust) {
	dir, err := os.OpenRoot(path)
	if err != nil {
		return nil, saved
	}
	defer dir.Close()
	if local, err := readCAFiles(dir); err == nil {
		ca = local.ca
	}
	if data, err := dir.ReadFile(trustFile); err != nil || json.Unmarshal(data, &saved) != nil {
		return ca, savedTrust{}
	}
	return ca, saved
}
