package gateway

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/hex"
	"encoding/pem"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
)

// issueChain returns a leaf, an intermediate and a root, and the leaf's key, in DER.
func issueChain(t testing.TB) (chain [][]byte, key []byte) {
	var issuer *x509.Certificate
	var issuerKey *ecdsa.PrivateKey
	for _, name := range []string{"root", "intermediate", "leaf"} {
		own, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		require.NoError(t, err)
		template := &x509.Certificate{Subject: pkix.Name{CommonName: name}}
		if issuer == nil {
			issuer, issuerKey = template, own
		}
		cert, err := x509.CreateCertificate(rand.Reader, template, issuer, own.Public(), issuerKey)
		require.NoError(t, err)
		chain, issuer, issuerKey = append([][]byte{cert}, chain...), template, own
	}
	key, err := x509.MarshalPKCS8PrivateKey(issuerKey)
	require.NoError(t, err)
	return chain, key
}

func asPEM(label string, contents ...[]byte) (text string) {
	for _, der := range contents {
		text += string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
	}
	return text
}

func asUTF16(text string, order binary.ByteOrder) string {
	data, _ := binary.Append(nil, order, utf16.Encode([]rune("\ufeff"+strings.ReplaceAll(text, "\n", "\r\n"))))
	return string(data)
}

func TestKeyPairsAreReadAsTheyAreDelivered(t *testing.T) {
	chain, keyDER := issueChain(t)
	cert, key := asPEM("CERTIFICATE", chain...), asPEM("PRIVATE KEY", keyDER)
	for name, files := range map[string][2]string{
		"plain":             {cert, key},
		"one file":          {key + cert, cert + key},
		"byte order marks":  {strings.ReplaceAll(cert, "-----BEGIN", "\ufeff-----BEGIN"), "\ufeff" + key},
		"UTF-16":            {asUTF16(cert, binary.LittleEndian), asUTF16(key, binary.BigEndian)},
		"DER":               {string(bytes.Join(chain, nil)), string(keyDER)},
		"the root first":    {asPEM("CERTIFICATE", chain[2], chain[1], chain[0]), key},
		"the root second":   {asPEM("CERTIFICATE", chain[0], chain[2], chain[1]), key},
		"no last newlines":  {strings.ReplaceAll(cert, "END CERTIFICATE-----\n", "END CERTIFICATE-----"), key},
		"indented":          {strings.ReplaceAll("\n"+cert, "\n", "\n  "), key},
		"comments, Latin-1": {"friendlyName: M\xfcller\n" + cert, "0 comments\n" + key},
	} {
		pair, err := parseKeyPair([]byte(files[0]), []byte(files[1]))
		require.NoError(t, err, name)
		require.Equal(t, chain, pair.Certificate, name)
		require.Equal(t, "leaf", pair.Leaf.Subject.CommonName, name)
	}
}

func TestKeyPairsAreRejectedWithTheirCause(t *testing.T) {
	chain, keyDER := issueChain(t)
	_, otherKey := issueChain(t)
	cert, key := asPEM("CERTIFICATE", chain...), asPEM("PRIVATE KEY", keyDER)

	// These are the beginnings of files from OpenSSL.
	decode := func(text string) []byte {
		data, err := hex.DecodeString(text)
		require.NoError(t, err)
		return data
	}
	pfx := decode("30820a5b02010330820a1106092a864886f70d010701a0820a02")
	p7b := decode("3082033a06092a864886f70d010702a082032b30820327")
	encrypted := decode("30820535305f06092a864886f70d01050d3052303106")
	legacy := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Headers: map[string]string{"DEK-Info": "AES-256-CBC,00"}})

	for _, c := range []struct{ cert, key, want string }{
		{cert: string(pfx), key: key, want: "no CERTIFICATE block"},
		{cert: cert, key: string(pfx), want: "failed to parse private key"},
		{cert: string(p7b), key: key, want: "no CERTIFICATE block"},
		{cert: asPEM("PKCS7", p7b), key: key, want: "no CERTIFICATE block"},
		{cert: cert, key: asPEM("ENCRYPTED PRIVATE KEY", encrypted), want: "failed to parse private key"},
		{cert: cert, key: string(legacy), want: "failed to parse private key"},
		{cert: cert, key: asPEM("PRIVATE KEY", otherKey), want: "does not match"},
		{cert: asPEM("CERTIFICATE", chain[1:]...), key: key, want: "does not match"},
		{cert: strings.Replace(cert, "\n", "\n!", 1), key: key, want: "does not match"},
		{cert: key, key: cert, want: "no CERTIFICATE block"},
		{cert: cert, key: string(chain[0]), want: "failed to parse private key"},
		{cert: cert[:len(cert)-40], key: key, want: "incomplete PEM block"},
		{cert: cert, want: "in key input"},
	} {
		_, err := parseKeyPair([]byte(c.cert), []byte(c.key))
		require.ErrorContains(t, err, c.want)
		require.ErrorContains(t, err, "without a passphrase: convert PKCS #12 and PKCS #7")
	}

	pair, err := parseKeyPair([]byte(cert+asPEM("CERTIFICATE", p7b)), []byte(key))
	require.NoError(t, err)
	require.NotContains(t, pair.Certificate, p7b, "clients cannot parse it")
}

func FuzzParseKeyPair(f *testing.F) {
	chain, key := issueChain(f)
	f.Add(chain[0], key)
	f.Add([]byte(asPEM("CERTIFICATE", chain...)), []byte(asPEM("PRIVATE KEY", key)))
	f.Fuzz(func(t *testing.T, cert, key []byte) {
		if pair, err := parseKeyPair(cert, key); err == nil {
			require.Equal(t, pair.Leaf.Raw, pair.Certificate[0])
		}
	})
}
