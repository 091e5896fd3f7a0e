package restconfig_test

import (
	"context"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/restconfig"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/store"
)

type noteSpec struct {
	Text string `json:"text"`
}

type note = kind.Object[noteSpec, struct{}]

var notes = kind.Must(kind.Define[noteSpec, struct{}]("example.com/v1", "Note")).ClusterScoped()

// start runs a server that only administrators may use. The token "admin" belongs to an administrator.
func start(t *testing.T) *apiserver.Server {
	st, err := store.Open(t.Context(), store.Config{})
	require.NoError(t, err)
	s, err := apiserver.New(st, apiserver.Config{
		Kinds: []*kind.Kind{notes.Kind()}, Authorizer: authz.Masters(),
		Authenticator: authn.Tokens(map[string]authn.User{"admin": authn.System("admin")}),
	})
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- s.Run(t.Context()) }()
	t.Cleanup(func() {
		require.NoError(t, <-done)
		require.NoError(t, st.Close())
	})
	return s
}

func connect(t *testing.T, cfg *rest.Config) client.Client {
	c, err := restconfig.Client(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func list(t *testing.T, c client.Client) error {
	_, err := client.For(c, notes).List(t.Context())
	return err
}

func TestThereAndBackInABubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		cfg := restconfig.For(ctx, s, authn.System("test"))
		c := connect(t, cfg)
		w, err := client.For(c, notes).Watch(t.Context())
		require.NoError(t, err)
		time.Sleep(10 * time.Minute)
		n := notes.New()
		n.Name, n.Spec.Text = "a", "hello"
		_, err = client.For(c, notes).Create(ctx, n)
		require.NoError(t, err)
		e, err := w.Next(ctx)
		require.NoError(t, err)
		require.Equal(t, "hello", e.Object.(*note).Spec.Text)

		// An object that the client's type cannot hold is named.
		numbers := client.For(c, kind.Must(kind.Define[struct {
			Text int `json:"text"`
		}, struct{}]("example.com/v1", "Note")).ClusterScoped())
		_, err = numbers.List(ctx)
		require.ErrorContains(t, err, "decode notes.example.com a: ")
		broken, err := numbers.Watch(ctx)
		require.NoError(t, err)
		_, err = broken.Next(ctx)
		require.ErrorContains(t, err, "watch notes.example.com a: ")

		err = list(t, connect(t, restconfig.For(ctx, s, authn.User{Name: "ann"})))
		require.ErrorContains(t, err, `User "ann" cannot list`)
		cfg.Impersonate.UserName = "bob"
		cfg.Impersonate.Groups = slices.Repeat([]string{"team"}, http.DefaultMaxHeaderValueCount+1)
		require.ErrorContains(t, list(t, connect(t, cfg)), `User "bob" cannot list`)

		cancel()
		_, err = w.Next(t.Context())
		require.Error(t, err)
		require.Error(t, list(t, c))
	})
}

func TestTokenFileIsReadAgain(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	synctest.Test(t, func(t *testing.T) {
		listener := memnet.Listen("api")
		front := &http.Server{Handler: start(t), ReadHeaderTimeout: time.Minute}
		go func() { _ = front.Serve(listener) }()
		defer func() { require.NoError(t, front.Close()) }()
		require.NoError(t, os.WriteFile(file, []byte("expired"), 0o600))
		c := connect(t, &rest.Config{Host: "http://127.0.0.1:0", Dial: listener.DialContext, BearerTokenFile: file})
		require.True(t, apierrors.IsUnauthorized(list(t, c)))
		require.NoError(t, os.WriteFile(file, []byte("admin"), 0o600))
		time.Sleep(2 * time.Minute)
		require.NoError(t, list(t, c))
	})
}

func TestExecCredentials(t *testing.T) {
	front := httptest.NewUnstartedServer(start(t))
	front.EnableHTTP2 = true
	front.StartTLS()
	t.Cleanup(front.Close)
	echo, err := exec.LookPath("echo")
	require.NoError(t, err)
	const version = "client.authentication.k8s.io/v1"
	require.NoError(t, list(t, connect(t, &rest.Config{
		Host:            front.URL,
		TLSClientConfig: rest.TLSClientConfig{CAData: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw})},
		ExecProvider: &api.ExecConfig{
			APIVersion: version, InteractiveMode: api.NeverExecInteractiveMode, Command: echo,
			Args: []string{fmt.Sprintf(`{"apiVersion": %q, "kind": "ExecCredential", "status": {"token": "admin"}}`, version)},
		},
	})))
}

func TestClientNeedsAHost(t *testing.T) {
	_, err := restconfig.Client(&rest.Config{})
	require.ErrorContains(t, err, "Host is required")
}
