package clustersecret

import (
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
)

const (
	secretBytes = 32
	bearerBytes = 32

	keyInfo    = "keelson cluster secret v1: member key"
	bearerInfo = "keelson cluster secret v1: agent bearer"
)

// Secrets are the secrets that a member accepts, in the order in which it tries them. Nil means none.
type Secrets []secret

type secret struct {
	credential
	certificate *tls.Certificate // has the private key
}

// Credentials are the credentials of an agent, in the order in which it tries them. Nil means none.
type Credentials []credential

type credential struct {
	key   ed25519.PublicKey
	token string // the whole credential as text
}

// New generates a secret.
func New() string {
	random := make([]byte, secretBytes)
	_, _ = rand.Read(random) // never fails
	return secretFormat().encode(random)
}

// Parse parses one or more secrets, separated by commas.
func Parse(text string) (Secrets, error) {
	values, err := secretFormat().decodeList(text)
	if err != nil {
		return nil, err
	}

	secrets := make(Secrets, len(values))
	for i, value := range values {
		if secrets[i], err = derive(value); err != nil {
			return nil, err
		}
	}
	return secrets, nil
}

func derive(random []byte) (secret, error) {
	seed, seedErr := hkdf.Key(sha256.New, random, nil, keyInfo, ed25519.SeedSize)
	bearer, bearerErr := hkdf.Key(sha256.New, random, nil, bearerInfo, bearerBytes)
	if err := errors.Join(seedErr, bearerErr); err != nil {
		return secret{}, err
	}
	private := ed25519.NewKeyFromSeed(seed)
	public := private.Public().(ed25519.PublicKey)

	// TLS carries a key only in a certificate. Its other fields are never read.
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return secret{}, err
	}
	return secret{
		credential:  credential{key: public, token: credentialFormat().encode(slices.Concat([]byte(public), bearer))},
		certificate: &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private},
	}, nil
}

// Credential returns the agents' credential of each secret, separated by commas.
func (s Secrets) Credential() string {
	var tokens []string
	for _, secret := range s {
		tokens = append(tokens, secret.token)
	}
	return strings.Join(tokens, ",")
}

// Authenticate reports whether a bearer token is the credential of one of the secrets. id names that credential, and is not secret.
func (s Secrets) Authenticate(token string) (id string, ok bool) {
	for _, secret := range s {
		if subtle.ConstantTimeCompare([]byte(token), []byte(secret.token)) == 1 {
			return secret.id(), true
		}
	}
	return "", false
}

// ParseCredentials parses one or more credentials, separated by commas.
func ParseCredentials(text string) (Credentials, error) {
	values, err := credentialFormat().decodeList(text)
	if err != nil {
		return nil, err
	}

	var credentials Credentials
	for _, value := range values {
		credentials = append(credentials, credential{key: value[:ed25519.PublicKeySize], token: credentialFormat().encode(value)})
	}
	return credentials, nil
}

func (c credential) id() string { return fmt.Sprintf("%.8x", sha256.Sum256(c.key)) }
