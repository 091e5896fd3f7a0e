package store_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/keelson-dev/keelson/store"
)

// A key file lists the current key first.
func ExampleKeyFile() {
	dir, err := os.MkdirTemp("", "keys")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.RemoveAll(dir)
	secret := base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{1}, store.KeySize))
	path := filepath.Join(dir, "keys")
	if err := os.WriteFile(path, []byte("# newest first\n2026-11 "+secret+"\n2025-11 "+secret+"\n"), 0o600); err != nil {
		fmt.Println(err)
		return
	}
	keys := store.KeyFile(path)
	current, err := keys.Current(context.Background())
	fmt.Println(current, err)
	_, err = keys.Key(context.Background(), "2024-11")
	fmt.Println(errors.Is(err, store.ErrKey))
	// Output:
	// key 2026-11 <nil>
	// true
}
