package store_test

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
)

func TestKeyFileWithAByteOrderMark(t *testing.T) {
	secret := make([]byte, store.KeySize)
	line := " " + base64.StdEncoding.EncodeToString(secret) + "\r\n"
	path := filepath.Join(t.TempDir(), "keys")
	require.NoError(t, os.WriteFile(path, []byte("\ufeffnew"+line+"old"+line), 0o600))
	current, err := store.KeyFile(path).Current(t.Context())
	require.NoError(t, err)
	require.Equal(t, "new", current.ID)
	for _, stored := range []string{"new", "\ufeffnew", "old", "\ufeffold"} { // earlier releases kept the mark in the name
		key, err := store.KeyFile(path).Key(t.Context(), stored)
		require.NoError(t, err)
		require.Equal(t, store.Key{ID: stored, Secret: secret}, key)
	}

	require.NoError(t, os.WriteFile(path, []byte("\xff\xfea\x00"), 0o600))
	_, err = store.KeyFile(path).Current(t.Context())
	require.ErrorContains(t, err, "is UTF-16")
}
