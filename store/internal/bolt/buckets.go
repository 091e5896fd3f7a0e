package bolt

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/keelson-dev/keelson/store/internal/fault"
)

const (
	entryBucket  = "logs"
	stableBucket = "conf"
)

// createBuckets commits even if both exist. That syncs what a process has written that died before its own sync.
func (s *Log) createBuckets() error {
	return s.run(func() error {
		return s.db.Update(func(tx *bbolt.Tx) error {
			_, entryErr := tx.CreateBucketIfNotExists([]byte(entryBucket))
			_, stableErr := tx.CreateBucketIfNotExists([]byte(stableBucket))
			return errors.Join(entryErr, stableErr)
		})
	})
}

// inBucket calls f with a bucket, in a transaction of s.db.View or s.db.Update.
func (s *Log) inBucket(transact func(func(*bbolt.Tx) error) error, name string, f func(*bbolt.Bucket) error) error {
	return s.run(func() error {
		return transact(func(tx *bbolt.Tx) error {
			bucket := tx.Bucket([]byte(name))
			if bucket == nil {
				return fmt.Errorf("%w: the bucket %q is missing", fault.ErrCorrupt, name)
			}
			return f(bucket)
		})
	})
}

func bigEndian(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// FirstIndex implements raft.LogStore.
func (s *Log) FirstIndex() (uint64, error) { return s.indexAt((*bbolt.Cursor).First) }

// LastIndex implements raft.LogStore.
func (s *Log) LastIndex() (uint64, error) { return s.indexAt((*bbolt.Cursor).Last) }

// indexAt returns the index of the entry that seek finds, or 0 in an empty log.
func (s *Log) indexAt(seek func(*bbolt.Cursor) (key, value []byte)) (index uint64, err error) {
	err = s.inBucket(s.db.View, entryBucket, func(b *bbolt.Bucket) error {
		if key, _ := seek(b.Cursor()); key != nil {
			index = binary.BigEndian.Uint64(key)
		}
		return nil
	})
	return index, err
}

// GetLog implements raft.LogStore.
func (s *Log) GetLog(index uint64, entry *raft.Log) error {
	*entry = raft.Log{}
	return s.inBucket(s.db.View, entryBucket, func(b *bbolt.Bucket) error {
		value := b.Get(bigEndian(index))
		if value == nil {
			return raft.ErrLogNotFound
		}
		// The value is mapped only during the transaction, and a decoder copies what it takes from a reader.
		return codec.NewDecoder(bytes.NewReader(value), new(codec.MsgpackHandle)).Decode(entry)
	})
}

// StoreLog implements raft.LogStore.
func (s *Log) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (s *Log) StoreLogs(entries []*raft.Log) error {
	return s.inBucket(s.db.Update, entryBucket, func(b *bbolt.Bucket) error {
		format := new(codec.MsgpackHandle)
		for _, entry := range entries {
			var value []byte
			if err := codec.NewEncoderBytes(&value, format).Encode(entry); err != nil {
				return err
			}
			if err := b.Put(bigEndian(entry.Index), value); err != nil {
				return err
			}
		}
		return nil
	})
}

// DeleteRange implements raft.LogStore.
func (s *Log) DeleteRange(first, last uint64) error {
	return s.inBucket(s.db.Update, entryBucket, func(b *bbolt.Bucket) error {
		c := b.Cursor()
		// Next may skip a key after a deletion, so each step seeks the one that follows the deleted key.
		for key, _ := c.Seek(bigEndian(first)); key != nil && binary.BigEndian.Uint64(key) <= last; key, _ = c.Seek(key) {
			if err := c.Delete(); err != nil {
				return err
			}
		}
		return nil
	})
}

// Set implements raft.StableStore.
func (s *Log) Set(key, value []byte) error {
	return s.inBucket(s.db.Update, stableBucket, func(b *bbolt.Bucket) error { return b.Put(key, value) })
}

// Get implements raft.StableStore.
func (s *Log) Get(key []byte) (value []byte, err error) {
	err = s.inBucket(s.db.View, stableBucket, func(b *bbolt.Bucket) error {
		if value = bytes.Clone(b.Get(key)); value == nil {
			return errNotFound
		}
		return nil
	})
	return value, err
}

// SetUint64 implements raft.StableStore.
func (s *Log) SetUint64(key []byte, value uint64) error { return s.Set(key, bigEndian(value)) }

// GetUint64 implements raft.StableStore.
func (s *Log) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%w: %s: %q has %d bytes, want 8", fault.ErrCorrupt, s.path, key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}
