package clustersecret

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The values for the bytes 0 to 31. They were calculated with OpenSSL and Python, and must never change.
const (
	knownSecret     = "keelson-secret-1-aaaqeayeaudaocajbifqydiob4ibceqtcqkrmfyydenbwha5dypy5p6v"
	knownCredential = "keelson-agent-1-536b4p7kasxvdbbkpxwdfamg6pmny46ip5a75zdgmvaefaqa7b67335a" +
		"vx3asjlpfcnddhpeaz7w5jnq5hj3iswgrtgmjuijkx7ve6dzccb5quvm"
)

func TestKnownValues(t *testing.T) {
	secrets, err := Parse(knownSecret)
	require.NoError(t, err)
	require.Equal(t, knownCredential, secrets.Credential())
}

func TestParse(t *testing.T) {
	other := New()
	for name, c := range map[string]struct{ text, want string }{
		"generated":         {other, ""},
		"from a file":       {" " + knownSecret + "\r\n", ""},
		"two":               {knownSecret + ", " + other, ""},
		"empty":             {"", "it is empty"},
		"a password":        {"correct horse battery staple", "does not begin with keelson-secret-1-"},
		"a later version":   {strings.Replace(knownSecret, "-1-", "-2-", 1), "does not begin with"},
		"the credential":    {knownCredential, "it is the agents' credential"},
		"cut":               {knownSecret[:60], "60 characters instead of 73"},
		"made up":           {secretPrefix + strings.Repeat("a", 56), "checksum is wrong"},
		"in upper case":     {secretPrefix + strings.ToUpper(knownSecret[len(secretPrefix):]), "checksum is wrong"},
		"padded":            {knownSecret[:67] + "======", "checksum is wrong"},
		"a trailing comma":  {knownSecret + ",", "value 2 of 2: it is empty"},
		"two without comma": {knownSecret + " " + other, "147 characters"},
		"five":              {strings.Repeat(other+",", 4) + other, "at most 4"},
	} {
		t.Run(name, func(t *testing.T) {
			secrets, err := Parse(c.text)
			if c.want == "" {
				require.NoError(t, err)
				require.Len(t, secrets, 1+strings.Count(c.text, ","))
				return
			}
			require.ErrorContains(t, err, c.want)
			require.False(t, Appears(err.Error()), err)
		})
	}

	_, err := ParseCredentials(knownCredential + "," + knownSecret)
	require.ErrorContains(t, err, "value 2 of 2: it is the cluster's secret")
}

func TestEveryMistypedCharacterIsRejected(t *testing.T) {
	for text, f := range map[string]format{knownSecret: secretFormat(), knownCredential: credentialFormat()} {
		for i := range len(text) {
			for _, wrong := range "abcdefghijklmnopqrstuvwxyz234567" {
				mistyped := text[:i] + string(wrong) + text[i+1:]
				_, err := f.decode(mistyped)
				require.Equal(t, mistyped == text, err == nil, mistyped)
			}
		}
	}
}

func TestAuthenticate(t *testing.T) {
	secrets, err := Parse(New() + "," + knownSecret)
	require.NoError(t, err)
	first, second, _ := strings.Cut(secrets.Credential(), ",")
	firstID, ok := secrets.Authenticate(first)
	require.True(t, ok)
	secondID, ok := secrets.Authenticate(second)
	require.True(t, ok)
	require.NotEqual(t, firstID, secondID)

	// Any client can learn the public key from the server's certificate.
	keyAlone := credentialFormat().encode(append(bytes.Clone(secrets[0].key), make([]byte, bearerBytes)...))
	for _, token := range []string{"", knownSecret, keyAlone, secrets.Credential()} {
		_, ok := secrets.Authenticate(token)
		require.False(t, ok, token)
	}
	_, ok = Secrets(nil).Authenticate("")
	require.False(t, ok)
}

func TestRedact(t *testing.T) {
	require.Equal(t, `bad "keelson-secret-1-***,keelson-agent-1-***"`, Redact(`bad "`+knownSecret+","+knownCredential+`"`))
}

func FuzzParse(f *testing.F) {
	f.Add(knownSecret)
	f.Add(knownCredential)
	f.Fuzz(func(t *testing.T, text string) {
		for _, format := range []format{secretFormat(), credentialFormat()} {
			if value, err := format.decode(text); err == nil {
				require.Equal(t, text, format.encode(value))
			}
		}
	})
}
