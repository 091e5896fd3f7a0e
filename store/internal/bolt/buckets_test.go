package bolt

import (
	"encoding/hex"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

// TestFormat has the bytes that raft-boltdb v2.3.1 writes, which earlier releases used and must read after a rollback.
func TestFormat(t *testing.T) {
	want := map[string]string{
		"conf/CurrentTerm": "0000000000000003",
		"logs/\x00\x00\x00\x00\x00\x00\x00\x07": "86aa417070656e6465644174a8000000146553f100a444617461a464617461" +
			"aa457874656e73696f6e73a1ffa5496e64657807a45465726d03a45479706505",
	}
	entry := raft.Log{
		Index: 7, Term: 3, Type: raft.LogConfiguration, Data: []byte("data"), Extensions: []byte{0xff},
		AppendedAt: time.Unix(1700000000, 5).UTC(),
	}
	dir := t.TempDir()
	s, err := Open(dir)
	require.NoError(t, err)
	require.NoError(t, s.StoreLog(&entry))
	require.NoError(t, s.SetUint64([]byte("CurrentTerm"), 3))
	var read raft.Log
	require.NoError(t, s.GetLog(7, &read))
	require.NoError(t, s.Close())
	require.Equal(t, entry, read, "it stays valid after the file is unmapped")

	db, err := bbolt.Open(filepath.Join(dir, File), 0o600, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	got := map[string]string{}
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(key, value []byte) error {
				got[string(name)+"/"+string(key)] = hex.EncodeToString(value)
				return nil
			})
		})
	}))
	require.Equal(t, want, got)
}
