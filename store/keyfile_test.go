package store_test

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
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

	wide := "\xff\xfe" + strings.Join(strings.Split("wide"+line, ""), "\x00") + "\x00"
	require.NoError(t, os.WriteFile(path, []byte(wide), 0o600))
	current, err = store.KeyFile(path).Current(t.Context())
	require.NoError(t, err)
	require.Equal(t, store.Key{ID: "wide", Secret: secret}, current, "UTF-16")
}
