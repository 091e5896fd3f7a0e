package gateway

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/files/textfile"
)

const wantKeyPair = "want a certificate and its key in PEM or DER, without a passphrase: convert PKCS #12 and PKCS #7 with openssl"

// parseKeyPair is tls.X509KeyPair for files as CAs and Windows deliver them: PEM in UTF-8 or UTF-16, or DER, with the chain in any order.
// One file may hold both parts. The result has its Leaf. Errors quote nothing of the key.
func parseKeyPair(certData, keyData []byte) (*tls.Certificate, error) {
	chain, err := parseChain(toPEM(certData, "CERTIFICATE"))
	if err != nil {
		return nil, fmt.Errorf("the certificate's file: %w; %s", err, wantKeyPair)
	}

	// The leaf is the certificate that has the key. A renewal may keep the key, and have been appended to the certificate that it replaces.
	key, leaf := toPEM(keyData, "PRIVATE KEY"), -1
	var pair tls.Certificate
	for i, c := range chain {
		candidate, mismatch := tls.X509KeyPair(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}), key)
		if mismatch != nil {
			err = cmp.Or(err, mismatch)
		} else if leaf < 0 || supersedes(c, chain[leaf]) {
			pair, leaf = candidate, i
		}
	}
	if leaf < 0 {
		return nil, fmt.Errorf("%w; %s", err, wantKeyPair)
	}

	pair.Leaf = chain[leaf]
	pair.Certificate = orderChain(chain, leaf)
	return &pair, nil
}

// supersedes reports whether a certificate lasts longer than another, and can be used already.
func supersedes(c, other *x509.Certificate) bool {
	return c.NotAfter.After(other.NotAfter) && c.NotBefore.Before(time.Now())
}

var indentation = regexp.MustCompile(`(?m)^[ \t]+|\x{feff}`)

// toPEM returns a file as package pem reads it. That package silently skips a block that is indented, or that follows a file without a last
// newline, so the chain would lack it. A file in DER, which begins with the tag of a SEQUENCE, becomes one block of the given type.
func toPEM(data []byte, typeOfDER string) []byte {
	text := textfile.Decode(data)
	if bytes.HasPrefix(data, []byte{0x30}) && !strings.Contains(text, "-----BEGIN") {
		return pem.EncodeToMemory(&pem.Block{Type: typeOfDER, Bytes: data})
	}
	return []byte(strings.ReplaceAll(indentation.ReplaceAllString(text, ""), "----------BEGIN", "-----\n-----BEGIN"))
}

// parseChain returns at least one certificate. One that Go cannot parse has only Raw: it may be an issuer that clients accept.
func parseChain(rest []byte) (chain []*x509.Certificate, _ error) {
	for block, after := pem.Decode(rest); block != nil; block, after = pem.Decode(rest) {
		if rest = after; block.Type != "CERTIFICATE" {
			continue
		}
		parsed, err := x509.ParseCertificates(block.Bytes) // files in DER may have been concatenated
		if err != nil && shapedLikeCertificate(block.Bytes) {
			parsed = []*x509.Certificate{{Raw: block.Bytes}}
		}
		chain = append(chain, parsed...)
	}

	switch {
	case bytes.HasPrefix(bytes.TrimSpace(rest), []byte("-")), bytes.Contains(rest, []byte("-----BEGIN")):
		return nil, errors.New("it has an incomplete PEM block") // it may still be being written
	case len(chain) == 0:
		return nil, errors.New("it has no CERTIFICATE block")
	}
	return chain, nil
}

// shapedLikeCertificate tells a certificate from PKCS #7, which Windows labels CERTIFICATE too, and which would fail every handshake.
func shapedLikeCertificate(der []byte) bool {
	var outer struct{ First asn1.RawValue }
	_, err := asn1.Unmarshal(der, &outer)
	return err == nil && outer.First.Tag == asn1.TagSequence
}

// orderChain returns the leaf, then each certificate's issuer, and then the others. It consumes chain.
func orderChain(chain []*x509.Certificate, leaf int) (ordered [][]byte) {
	for next := leaf; next >= 0; {
		last := chain[next]
		ordered, chain = append(ordered, last.Raw), slices.Delete(chain, next, next+1)
		next = slices.IndexFunc(chain, func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, last.RawIssuer) })
	}
	for _, c := range chain {
		ordered = append(ordered, c.Raw)
	}
	return ordered
}
