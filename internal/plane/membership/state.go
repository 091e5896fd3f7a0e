package membership

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/store"
)

// File is the name of the State in a data directory.
const File = "member.json"

const caKey = "/keelson/members/ca"

// State holds the data that a member needs before its store is open.
type State struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Fixed   bool   `json:"fixed,omitempty"` // Address was configured, and not derived from the listener

	// CA is the peer CA's certificate and key, in PEM. It is empty until the cluster has accepted this member.
	CA string `json:"ca,omitempty"`

	// Joining is set until the member has become a voter, and Founding until a founder has first been ready. Peers are the other members
	// during that time.
	Joining  bool         `json:"joining,omitempty"`
	Founding bool         `json:"founding,omitempty"`
	Peers    []store.Peer `json:"peers,omitempty"`

	// Founders are those of the charter, if this member is one. Another may ask for it at any later time.
	Founders []store.Peer `json:"founders,omitempty"`
}

// Load reads the state in a data directory. It returns nil if there is none.
func Load(dir string) (*State, error) {
	path := filepath.Join(dir, File)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	s := &State{}
	if err == nil {
		err = json.Unmarshal(data, s)
	}
	incomplete := s.Name == "" || (s.CA == "" && !s.Joining)
	if err == nil && incomplete {
		err = errors.New("the name or the CA is missing")
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w: restore the file, or remove this member and join again with an empty DataDir", path, err)
	}
	return s, nil
}

// Save writes the state atomically.
func (s *State) Save(dir string) error {
	data, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	return files.ReplacePath(filepath.Join(dir, File), append(data, '\n'), 0o600)
}

// TLS returns the store's TLS configuration. Its certificate renews itself; a lifetime of 0 means a year.
func (s *State) TLS(lifetime time.Duration) (*tls.Config, error) {
	ca, err := pki.ParseCA([]byte(s.CA), []byte(s.CA))
	if err != nil {
		return nil, fmt.Errorf("the peer CA in %s: %w", File, err)
	}
	cert, err := ca.Renewed(pki.Request{CommonName: s.Name, Hosts: []string{s.Name}, Client: true, Validity: lifetime})
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, GetCertificate: cert.ForServer, GetClientCertificate: cert.ForClient, RootCAs: ca.Pool(), ClientCAs: ca.Pool(),
	}, nil
}

// Recover saves the state of the only member of a recovered cluster. Its peer CA is new, which shuts out the members that were lost.
func (s *State) Recover(dir string) error {
	ca, err := NewCA()
	if err != nil {
		return err
	}
	return (&State{Name: s.Name, Address: s.Address, Fixed: s.Fixed, CA: ca}).Save(dir)
}

// StoreCA stores this member's peer CA for joining members, and reserves its name, unless that has been done. After a restore or recovery,
// the store has the CA of the old cluster.
func (s *State) StoreCA(ctx context.Context, st *store.Store) error {
	stored, _, err := st.Get(ctx, []byte(caKey))
	if err != nil || string(stored.Value) == s.CA {
		return err
	}
	_, err = st.Txn(ctx, store.Txn{UseReserve: true, Then: []store.Op{
		{Put: &store.PutRequest{Key: []byte(caKey), Value: []byte(s.CA)}},
		{Put: &store.PutRequest{Key: usedKey(st, s.Name)}},
	}})
	return err
}

// NewCA creates a peer CA.
//
// The CA has no expiry (RFC 5280, section 4.1.2.5), since members with an expired one could never regain the quorum to renew it.
func NewCA() (string, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "keelson-peers"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC),
	}
	certDER, certErr := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(certErr, keyErr); err != nil {
		return "", err
	}
	ca := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})...)
	return string(ca), nil
}

// NewName returns the host name as a DNS label, with a random suffix because a member's name is never used again.
func NewName() string {
	host, _ := os.Hostname() // the suffix alone is unique
	return nameFor(host)
}

// NameAt is like NewName, for the host of an address.
func NameAt(address string) string {
	host, _, _ := net.SplitHostPort(address) // the suffix alone is unique
	return nameFor(host)
}

func nameFor(host string) string {
	if net.ParseIP(host) == nil {
		host, _, _ = strings.Cut(host, ".")
	}
	host = regexp.MustCompile(`[^a-z0-9]+`).ReplaceAllString(strings.ToLower(host), "-")
	if host = strings.Trim(host[:min(len(host), 40)], "-"); host == "" {
		host = "member"
	}
	return host + "-" + strings.ToLower(rand.Text()[:5])
}
