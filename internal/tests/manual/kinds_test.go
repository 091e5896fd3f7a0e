package manual_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TestLogSubresource runs the code of docs/kinds.md.
func TestLogSubresource(t *testing.T) {
	dir := t.TempDir()
	machines := kind.Must(kind.Define[struct{}, struct{}]("vms.example.com/v1", "Machine")).ClusterScoped()
	machines = machines.With(kind.Strategy{Handlers: map[string]kind.Handler{
		"log": {Get: func(_ context.Context, call kind.Call) (io.ReadCloser, error) {
			return os.Open(filepath.Join(dir, call.Object.GetName()+".log"))
		}},
	}})
	require.NoError(t, os.WriteFile(filepath.Join(dir, "m.log"), []byte("booted\n"), 0o600))
	c, m := client.For(start(t, keelson.Config{Kinds: []*kind.Kind{machines.Kind()}}).Client(), machines), machines.New()
	m.Name = "m"
	_, err := c.Create(t.Context(), m)
	require.NoError(t, err)
	log, err := c.Stream(t.Context(), "", "m", "log", nil)
	require.NoError(t, err)
	text, err := io.ReadAll(log)
	require.NoError(t, err)
	require.NoError(t, log.Close())
	require.Equal(t, "booted\n", string(text))
}
