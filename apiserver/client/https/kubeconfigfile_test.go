package https_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	goruntime "runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/private"
)

func TestAClientFollowsItsKubeconfig(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, err := pki.NewCA("test", 0)
		require.NoError(t, err)
		foreign, err := pki.NewCA("foreign", 0)
		require.NoError(t, err)
		serving, err := ca.Renewed(pki.Request{Hosts: []string{"server"}})
		require.NoError(t, err)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":%q}}`, r.TLS.PeerCertificates[0].Subject.CommonName)
		})}
		l := memnet.Listen("server")
		secured := &tls.Config{GetCertificate: serving.ForServer, ClientAuth: tls.RequireAnyClientCert, NextProtos: []string{"h2"}}
		go func() { _ = server.Serve(tls.NewListener(l, secured)) }()
		defer server.Close()

		kubeconfig := func(url, user string, issuer *pki.CA) []byte {
			pair, err := issuer.Issue(pki.Request{CommonName: user})
			require.NoError(t, err)
			data, err := https.Kubeconfig{Server: url, CAData: issuer.CertPEM(), CertData: pair.CertPEM, KeyData: pair.KeyPEM}.Encode()
			require.NoError(t, err)
			return data
		}
		path := filepath.Join(t.TempDir(), "kubeconfig")
		require.NoError(t, os.WriteFile(path, kubeconfig("https://server", "first", ca), 0o600))
		cfg, err := https.LoadKubeconfig(path)
		require.NoError(t, err)
		cfg.Dial, cfg.JSON, private.Of(&cfg).Kubeconfig = l.DialContext, true, path
		c, err := https.New(cfg)
		require.NoError(t, err)
		defer c.Close()

		whole := kubeconfig("https://server", "cut", ca)
		limited := bytes.Replace(kubeconfig("https://server", "admin", ca), []byte("  user:\n"), []byte("  user:\n    as: guest\n"), 1)
		for _, step := range []struct {
			what, user string
			file       []byte
		}{
			{what: "an empty file", user: "first"},
			{what: "a new certificate", user: "second", file: kubeconfig("https://server", "second", ca)},
			{what: "a file that is cut short", user: "second", file: whole[:len(whole)-100]},
			{what: "another cluster", user: "second", file: kubeconfig("https://other", "stranger", foreign)},
			{what: "credentials that are meant for an impersonation", user: "second", file: limited},
			{what: "another member", user: "third", file: kubeconfig("https://member", "third", ca)},
		} {
			require.NoError(t, os.WriteFile(path, step.file, 0o600))
			time.Sleep(3 * time.Second)
			seen, err := client.For(c, kind.ConfigMap).Get(t.Context(), "default", "a")
			require.NoError(t, err, step.what)
			require.Equal(t, step.user, seen.Name, step.what)
		}
	})
}

func TestAKubeconfigCanBeAPipe(t *testing.T) {
	if goruntime.GOOS != "linux" {
		t.Skip("it needs /dev/fd")
	}
	data, err := https.Kubeconfig{Server: "https://server"}.Encode()
	require.NoError(t, err)
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	_, err = w.Write(data)
	require.NoError(t, errors.Join(err, w.Close()))
	c, err := https.FromKubeconfig(fmt.Sprint("/dev/fd/", r.Fd()))
	require.NoError(t, err)
	require.NoError(t, c.Close())
}
