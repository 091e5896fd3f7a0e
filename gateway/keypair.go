package gateway

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/yamlfile"
)

// The remedies for files that hold the right thing in a form that the standard library cannot read.
const (
	isPFX       = `is PKCS #12 (PFX): convert it with "openssl pkcs12 -in FILE -noenc -out tls.pem", and use the result as both files`
	isPKCS7     = `is PKCS #7 (P7B): convert it with "openssl pkcs7 -print_certs -in FILE -out tls.crt", with "-inform DER" if it is binary`
	isEncrypted = `is protected by a passphrase: remove that with "openssl pkey -in FILE -out tls.key"`
)

// parseKeyPair is tls.X509KeyPair for files as CAs and Windows deliver them: PEM in UTF-8 or UTF-16, or DER, with the chain in any order.
// One file may hold both parts. The result has its Leaf. Errors quote nothing of the key.
func parseKeyPair(certData, keyData []byte) (*tls.Certificate, error) {
	chain, err := parseChain(certData)
	if err != nil {
		return nil, fmt.Errorf("the certificate's file %w", err)
	}
	key, err := parseKey(keyData)
	if err != nil {
		return nil, fmt.Errorf("the key's file %w", err)
	}

	public := key.Public().(interface{ Equal(crypto.PublicKey) bool }) // as all keys of the standard library are
	at := -1
	for i, c := range chain { // a renewal may keep the key, and have been appended to the certificate that it replaces
		if public.Equal(c.PublicKey) && (at < 0 || supersedes(c, chain[at])) {
			at = i
		}
	}
	if at < 0 {
		return nil, explainMismatch(chain, certData)
	}

	pair := &tls.Certificate{PrivateKey: key, Leaf: chain[at]}
	for _, c := range orderChain(chain, at) {
		pair.Certificate = append(pair.Certificate, c.Raw)
	}
	return pair, nil
}

// supersedes reports whether a certificate lasts longer than another, and can be used already.
func supersedes(c, other *x509.Certificate) bool {
	return c.NotAfter.After(other.NotAfter) && c.NotBefore.Before(time.Now())
}

// parseChain returns at least one certificate. One that Go cannot parse has only Raw: it may be an issuer that clients accept.
func parseChain(data []byte) (chain []*x509.Certificate, _ error) {
	blocks, rest := decodeBlocks(data, "CERTIFICATE")
	if bytes.HasPrefix(bytes.TrimSpace(rest), []byte("-")) || bytes.Contains(rest, []byte("-----BEGIN")) {
		return nil, errors.New("has an incomplete PEM block") // the chain would silently lack it
	}

	for _, block := range blocks {
		if block.Type != "CERTIFICATE" || unreadableForm(block) != "" {
			continue
		}
		parsed, err := x509.ParseCertificates(block.Bytes) // files in DER may have been concatenated
		if err != nil && len(blocks) == 1 {
			return nil, fmt.Errorf("has no valid certificate: %w", err)
		} else if err != nil {
			parsed = []*x509.Certificate{{Raw: block.Bytes}}
		}
		chain = append(chain, parsed...)
	}
	if len(chain) == 0 {
		return nil, explainAbsence(blocks, ", want a CERTIFICATE")
	}
	return chain, nil
}

// parseKey returns the first key. Like tls.X509KeyPair, it does not rely on the type of a PEM block to tell its format.
func parseKey(data []byte) (crypto.Signer, error) {
	blocks, _ := decodeBlocks(data, "PRIVATE KEY")
	for _, block := range blocks {
		if !strings.HasSuffix(block.Type, "PRIVATE KEY") || unreadableForm(block) != "" {
			continue
		}

		if key, err := x509.ParsePKCS1PrivateKey(block.Bytes); err == nil {
			return key, nil
		}
		if key, err := x509.ParseECPrivateKey(block.Bytes); err == nil {
			return key, nil
		}
		key, _ := x509.ParsePKCS8PrivateKey(block.Bytes) // its error is about only one of the formats
		if signer, ok := key.(crypto.Signer); ok {
			return signer, nil
		}
		return nil, errors.New("has no valid private key: want RSA, ECDSA or Ed25519, in PKCS #8, PKCS #1 or SEC 1")
	}
	return nil, explainAbsence(blocks, " in key input, want a PRIVATE KEY")
}

// margins matches the indentation of lines, as in a mail, and the byte order marks of files that were concatenated.
var margins = regexp.MustCompile(`(?m)^[ \t]+|\x{feff}`)

// decodeBlocks returns the PEM blocks of a file, and the text after them. A file in DER is one block of the given type.
func decodeBlocks(data []byte, typeOfDER string) (blocks []*pem.Block, rest []byte) {
	if rest, _ = yamlfile.Text(data); rest == nil { // it is binary, or the comments between its blocks have another encoding
		rest = data
	}
	if isDER := len(data) > 1 && data[0] == 0x30 && !bytes.Contains(rest, []byte("-----BEGIN")); isDER {
		return []*pem.Block{{Type: typeOfDER, Bytes: data}}, nil
	}

	// A file that lacks its last newline runs into the next one when they are concatenated.
	rest = bytes.ReplaceAll(margins.ReplaceAll(rest, nil), []byte("----------BEGIN"), []byte("-----\n-----BEGIN"))
	for {
		block, after := pem.Decode(rest)
		if block == nil {
			return blocks, rest
		}
		blocks, rest = append(blocks, block), after
	}
}

// unreadableForm returns the remedy for a block that needs a conversion, or "". It goes by the object identifier at the beginning of the
// content, since DER has no type, and Windows labels PKCS #7 as CERTIFICATE.
func unreadableForm(block *pem.Block) string {
	const pkcs = "\x2a\x86\x48\x86\xf7\x0d\x01" // 1.2.840.113549.1
	switch head := string(block.Bytes[:min(len(block.Bytes), 28)]); {
	case strings.Contains(head, pkcs+"\x07\x01"):
		return isPFX
	case strings.Contains(head, pkcs+"\x07\x02"):
		return isPKCS7
	case strings.Contains(head, pkcs+"\x05"), block.Type == "ENCRYPTED PRIVATE KEY", block.Headers["DEK-Info"] != "":
		return isEncrypted
	}
	return ""
}

// explainAbsence returns the reason why no block of a file is the wanted one.
func explainAbsence(blocks []*pem.Block, wanted string) error {
	for _, block := range blocks {
		if form := unreadableForm(block); form != "" {
			return errors.New(form)
		}
	}
	if len(blocks) == 0 {
		return fmt.Errorf("has no complete PEM block%s in PEM or DER", wanted)
	}
	return fmt.Errorf("has a block %s%s: check that the two files are not swapped", blocks[0].Type, wanted)
}

// explainMismatch returns the reason why no certificate of a file has the key.
func explainMismatch(chain []*x509.Certificate, data []byte) error {
	blocks, _ := decodeBlocks(data, "")
	text, _ := yamlfile.Text(data)
	isUnparsed := func(c *x509.Certificate) bool { return c.PublicKey == nil }
	if bytes.Count(text, []byte("-----BEGIN")) > len(blocks) || slices.ContainsFunc(chain, isUnparsed) {
		return errors.New("the certificate's file has a corrupt PEM block, and the key does not match the others: copy the file again")
	}

	var subjects []string
	for _, c := range chain {
		subjects = append(subjects, c.Subject.String())
	}
	return fmt.Errorf("the private key does not match any certificate in the file, which has %q: use the key with which "+
		"the certificate was requested, and check that the file has more than its CAs", subjects)
}

// orderChain returns the leaf, then each certificate's issuer, and then the others. It consumes chain.
func orderChain(chain []*x509.Certificate, leaf int) (ordered []*x509.Certificate) {
	for next := leaf; next >= 0; {
		last := chain[next]
		ordered, chain = append(ordered, last), slices.Delete(chain, next, next+1)
		next = slices.IndexFunc(chain, func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, last.RawIssuer) })
	}
	return append(ordered, chain...)
}
