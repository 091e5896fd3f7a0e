package clusterpki

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/files"
)

// caFiles holds the files of the cluster CA in the directory pki.
type caFiles struct {
	dir       *os.Root // nil if the cluster keeps no files
	cert, key []byte
	ca        *authority // nil if the files are missing or unusable
	problem   error      // why ca is nil
	issued    bool       // the directory shows that a CA was in use
}

func readCAFiles(dir *os.Root) (*caFiles, error) {
	f := &caFiles{dir: dir}
	if dir == nil {
		return f, nil
	}
	var admin []byte
	for name, into := range map[string]*[]byte{"ca.crt": &f.cert, "ca.key": &f.key, "admin.crt": &admin} {
		var err error
		if *into, err = dir.ReadFile(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	f.issued = len(f.cert) > 0 || len(admin) > 0 // a key alone is left by a first start that was interrupted
	switch {
	case len(f.cert) == 0:
		f.problem = errors.New("ca.crt is missing or empty")
	case len(f.key) == 0:
		f.problem = errors.New("ca.key is missing or empty")
	default:
		f.ca, f.problem = parseAuthority(f.cert, f.key)
	}
	return f, nil
}

// holdsOther reports whether the files contain a readable certificate or key of a CA other than ca.
func (f *caFiles) holdsOther(ca *authority) bool {
	if cert := parseCertificate(f.cert); cert != nil && pki.KeyHash(cert) != ca.KeyHash() {
		return true
	}
	_, mismatch := tls.X509KeyPair(ca.CertPEM(), f.key)
	return mismatch != nil && isPrivateKey(f.key)
}

func isPrivateKey(data []byte) bool {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		for _, parse := range []func([]byte) (crypto.PrivateKey, error){
			func(der []byte) (crypto.PrivateKey, error) { return x509.ParsePKCS8PrivateKey(der) },
			func(der []byte) (crypto.PrivateKey, error) { return x509.ParsePKCS1PrivateKey(der) },
			func(der []byte) (crypto.PrivateKey, error) { return x509.ParseECPrivateKey(der) },
		} {
			if _, err := parse(block.Bytes); err == nil {
				return true
			}
		}
	}
	return false
}

// belongsTo reports whether each readable file is from one of two CAs, as after an interrupted rotation.
func (f *caFiles) belongsTo(a, b *authority) bool {
	cert, key := caFiles{cert: f.cert}, caFiles{key: f.key}
	return b != nil && (!cert.holdsOther(a) || !cert.holdsOther(b)) && (!key.holdsOther(a) || !key.holdsOther(b))
}

// write makes the files hold the issuing CA. The files of a CA that the cluster never had are kept under new names.
func (f *caFiles) write(s *state, log *zap.Logger) error {
	ca := s.ca
	if f.dir == nil || sameCA(f.ca, ca) {
		return nil
	}
	switch {
	case f.belongsTo(ca, s.other), f.ca != nil && slices.Contains(s.rotation.Former, f.ca.hash):
	case f.issued && f.holdsOther(ca):
		suffix := ".replaced-by-" + strings.TrimPrefix(ca.KeyHash(), "sha256:")[:8]
		if err := errors.Join(files.Replace(f.dir, "ca.key"+suffix, f.key, 0o600), files.Replace(f.dir, "ca.crt"+suffix, f.cert, 0o644)); err != nil {
			return err
		}
		log.Warn("the CA files differ from the CA that the members share; replacing them",
			zap.String("dir", f.dir.Name()), zap.String("keptAs", "ca.crt"+suffix+", ca.key"+suffix))
	case f.issued && f.ca == nil:
		log.Warn("restoring the CA files from the store", zap.String("dir", f.dir.Name()), zap.Error(f.problem))
	}
	return saveCA(f.dir, ca)
}

func saveCA(dir *os.Root, ca *authority) error {
	key, err := ca.KeyPEM()
	if err != nil {
		return err
	}
	return (&pki.Pair{CertPEM: ca.fullPEM(), KeyPEM: key}).Save(dir, "ca")
}

// lost is the error for a cluster that had a CA and cannot find it.
func (f *caFiles) lost(why string) error {
	return fmt.Errorf("%s: %w, and %s: restore ca.crt and ca.key from a backup, or put another CA there, which invalidates every kubeconfig and joined node",
		f.dir.Name(), f.problem, why)
}
