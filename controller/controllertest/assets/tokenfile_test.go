package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
)

func TestTokenFile(t *testing.T) {
	got, err := parseTokens([]byte("\ufeffsecret,ann,1,\"a,b\",\r\n,,,,\r\n"))
	require.NoError(t, err)
	require.Equal(t, map[string]authn.User{"secret": {Name: "ann", UID: "1", Groups: []string{"a", "b"}}}, got)
	for text, want := range map[string]string{
		"secret;ann;1":               "line 1 has 1 fields",
		"\nsecret,ann,1,a,b":         "line 2 has 5 fields: want at most 4, with several groups in quotes",
		",ann,1":                     "line 1: the token is empty",
		"secret,ann,1\nsecret,bob,2": `line 2: an earlier line gives the same token to "ann"`,
	} {
		_, err := parseTokens([]byte(text))
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestEveryCertificateOfACAFileCounts(t *testing.T) {
	ca, err := pki.NewCA("ca", 0)
	require.NoError(t, err)
	intact := string(ca.CertPEM())
	_, text, err := readCAs(file(t, []byte("\ufeff"+intact)))
	require.NoError(t, err)
	require.Equal(t, intact, text)
	_, _, err = readCAs(file(t, []byte(intact+strings.Replace(intact, "\n", "\n!", 1))))
	require.ErrorContains(t, err, "only 1 of its 2 certificates")
}

func TestWebhookKubeconfigCannotImpersonate(t *testing.T) {
	_, _, err := webhookClient(file(t, []byte(`{current-context: x, contexts: [{name: x, context: {cluster: c, user: u}}],
  clusters: [{name: c, cluster: {server: "https://127.0.0.1"}}], users: [{name: u, user: {as: ann}}]}`)))
	require.ErrorContains(t, err, "cannot impersonate")
}
