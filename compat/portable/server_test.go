package portable

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/client-go/rest"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/restconfig"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/compat/member"
	"github.com/keelson-dev/keelson/internal/tests/testport"
)

var peer = flag.String("kube-apiserver", "", "serve the CRDs with this binary instead of Keelson")

// startKeelson runs a cluster without a socket until the test ends.
func startKeelson(t *testing.T, kinds ...*kind.Kind) (*keelson.Cluster, *rest.Config) {
	cluster, err := keelson.New(keelson.Config{Kinds: kinds, Without: keelson.Controllers | keelson.Scheduler})
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- cluster.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-done) })
	return cluster, restconfig.For(t.Context(), cluster, authn.System("test"))
}

// startWithCRD runs an API server that serves a CRD until the test ends. served is one of its versions.
func startWithCRD(t *testing.T, definition *crd.CustomResourceDefinition, served *kind.Kind) (*rest.Config, client.Client) {
	var cfg *rest.Config
	if *peer == "" {
		_, cfg = startKeelson(t)
	} else {
		cfg = startPeer(t)
	}
	c, err := restconfig.Client(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	eventually(t, func() error {
		_, err := client.For(c, kind.Namespace).Get(t.Context(), "", "default")
		return err
	})
	_, err = client.For(c, crd.Type()).Create(t.Context(), definition)
	require.NoError(t, err)
	eventually(t, func() error {
		_, err := client.For(c, kind.Untyped(served)).List(t.Context())
		return err
	})
	return cfg, c
}

// eventually polls a server that has no way to tell when it is ready.
func eventually(t *testing.T, try func() error) {
	t.Helper()
	deadline := time.After(5 * time.Minute)
	for err := try(); err != nil; err = try() {
		select {
		case <-time.After(50 * time.Millisecond):
		case <-deadline:
			t.Fatal(err)
		}
	}
}

// startPeer starts kube-apiserver, with Keelson's store in place of etcd.
func startPeer(t *testing.T) *rest.Config {
	dir := t.TempDir()
	file := func(name string, data []byte) string {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, data, 0o600))
		return path
	}
	ca, err := pki.NewCA("portable", time.Hour)
	require.NoError(t, err)
	serving, err := ca.Issue(pki.Request{Hosts: []string{"127.0.0.1"}})
	require.NoError(t, err)
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	accounts := file("accounts.pem", pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))
	port := int(testport.Reserve(t).Port())
	token := rand.Text()
	ctx, cancel := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, *peer,
		"--etcd-servers="+member.Start(t, member.Config{}).Endpoints[0], "--bind-address=127.0.0.1", fmt.Sprint("--secure-port=", port),
		"--tls-cert-file="+file("serving.crt", serving.CertPEM), "--tls-private-key-file="+file("serving.key", serving.KeyPEM),
		"--token-auth-file="+file("tokens.csv", []byte(token+",admin,admin,system:masters\n")), "--endpoint-reconciler-type=none",
		"--service-cluster-ip-range=10.96.0.0/16", "--service-account-issuer=https://127.0.0.1",
		"--service-account-key-file="+accounts, "--service-account-signing-key-file="+accounts, "--cert-dir="+dir)
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	t.Cleanup(cancel)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // it was killed
		if t.Failed() && testing.Verbose() {
			t.Log(log.String())
		}
	})
	return &rest.Config{Host: fmt.Sprint("https://127.0.0.1:", port), BearerToken: token, TLSClientConfig: rest.TLSClientConfig{CAData: ca.CertPEM()}}
}
