package clustersecret

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	secretPrefix     = "keelson-secret-1-"
	credentialPrefix = "keelson-agent-1-"

	// maxValues leaves room for a rotation that overlaps another. Each value may cost a client a connection.
	maxValues = 4
)

// format is the text form of secrets or of credentials.
type format struct {
	prefix         string
	size, checksum int    // in bytes; their sum is a multiple of five, the group of base32
	want           string // for errors
}

func secretFormat() format {
	return format{prefix: secretPrefix, size: secretBytes, checksum: 3, want: `a secret from controlplane.NewSecret or "token secret"`}
}

func credentialFormat() format {
	return format{
		prefix: credentialPrefix, size: ed25519.PublicKeySize + bearerBytes, checksum: 6,
		want: `a credential from controlplane.AgentCredential or "token credential"`,
	}
}

func (f format) encode(value []byte) string {
	sum := sha256.Sum256(slices.Concat([]byte(f.prefix), value))
	return f.prefix + strings.ToLower(base32.StdEncoding.EncodeToString(slices.Concat(value, sum[:f.checksum])))
}

// decodeList ignores white space around each value, such as the end of a line.
func (f format) decodeList(text string) ([][]byte, error) {
	items := strings.Split(text, ",")
	if len(items) > maxValues {
		return nil, fmt.Errorf("it lists %d values, want at most %d", len(items), maxValues)
	}

	var values [][]byte
	for i, item := range items {
		value, err := f.decode(strings.TrimSpace(item))
		if err != nil && len(items) > 1 {
			err = fmt.Errorf("value %d of %d: %w", i+1, len(items), err)
		}
		if err != nil {
			return nil, fmt.Errorf("%w: want %s", err, f.want)
		}
		values = append(values, value)
	}
	return values, nil
}

func (f format) decode(text string) ([]byte, error) {
	encoded, prefixed := strings.CutPrefix(text, f.prefix)
	length := len(f.prefix) + base32.StdEncoding.EncodedLen(f.size+f.checksum)
	switch {
	case text == "":
		return nil, errors.New("it is empty")
	case !prefixed && strings.HasPrefix(text, secretPrefix):
		return nil, errors.New("it is the cluster's secret, which only members may have")
	case !prefixed && strings.HasPrefix(text, credentialPrefix):
		return nil, errors.New("it is the agents' credential")
	case !prefixed:
		return nil, fmt.Errorf("it does not begin with %s", f.prefix)
	case len(text) != length:
		return nil, fmt.Errorf("it has %d characters instead of %d", len(text), length)
	}

	data, err := base32.StdEncoding.DecodeString(strings.ToUpper(encoded))
	if err != nil || len(data) < f.size || f.encode(data[:f.size]) != text {
		return nil, errors.New("its checksum is wrong, so it was mistyped")
	}
	return data[:f.size], nil
}

var values = regexp.MustCompile(`(` + secretPrefix + `|` + credentialPrefix + `)[a-zA-Z0-9]+`)

// Appears reports whether a text has something that is meant as a secret or a credential, valid or not.
func Appears(text string) bool { return values.MatchString(text) }

// Redact removes secrets and credentials from a text.
func Redact(text string) string { return values.ReplaceAllString(text, "${1}***") }
