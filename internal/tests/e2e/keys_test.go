package e2e_test

import (
	"bytes"
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

// TestSecretsAtRest looks for a Secret in all files that a cluster leaves: its log, and the snapshot that a rotation makes.
func TestSecretsAtRest(t *testing.T) {
	dir := t.TempDir()
	marker := []byte("the launch code is 0000")
	run := func(use func(ctx context.Context, c *keelson.Cluster)) {
		t.Helper()
		c, err := keelson.New(keelson.Config{DataDir: dir, Without: keelson.Controllers | keelson.Scheduler})
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- c.Run(ctx) }()
		require.NoError(t, c.Ready(ctx))
		use(ctx, c)
		cancel()
		require.NoError(t, <-done)
	}
	run(func(ctx context.Context, c *keelson.Cluster) {
		_, err := client.For(c.Client(), kind.Secret).Create(ctx, &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "code"}, Data: map[string][]byte{"code": marker},
		})
		require.NoError(t, err)
	})
	require.Empty(t, filesWith(t, dir, marker))

	keys := filepath.Join(dir, "keys")
	old, err := os.ReadFile(keys)
	require.NoError(t, err)
	info, err := os.Stat(keys)
	require.NoError(t, err)
	require.Zero(t, info.Mode().Perm()&0o077)
	newer := append([]byte("newer "+"c2l4dGVlbiBieXRlcywgYW5kIHNpeHRlZW4gbW9yZS4="+"\n"), old...)
	require.NoError(t, os.WriteFile(keys, newer, 0o600))
	run(func(ctx context.Context, c *keelson.Cluster) {
		st, err := c.Store(ctx)
		require.NoError(t, err)
		require.NoError(t, st.Reencrypt(ctx))
	})
	require.Empty(t, filesWith(t, dir, marker))
	require.NoError(t, os.WriteFile(keys, newer[:bytes.IndexByte(newer, '\n')+1], 0o600))
	run(func(ctx context.Context, c *keelson.Cluster) { // the old key is needed no longer
		s, err := client.For(c.Client(), kind.Secret).Get(ctx, "default", "code")
		require.NoError(t, err)
		require.Equal(t, marker, s.Data["code"])
	})

	// The search finds what is there.
	plain := t.TempDir()
	st, err := store.Open(t.Context(), store.Config{Dir: plain})
	require.NoError(t, err)
	_, err = st.Put(t.Context(), store.PutRequest{Key: []byte("code"), Value: marker})
	require.NoError(t, err)
	require.NoError(t, st.Close())
	require.NotEmpty(t, filesWith(t, plain, marker))
}

func filesWith(t *testing.T, dir string, text []byte) (found []string) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if bytes.Contains(data, text) {
			found = append(found, path)
		}
		return err
	}))
	return found
}
