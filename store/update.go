package store

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"
)

// maxRetryTurn is how long one call of Update can hold up the others. Its function may hang, or wait for one of them.
const maxRetryTurn = time.Second

// Update runs an atomic read-modify-write. It calls f, and commits the writes of f at one revision, which it returns. If another writer
// has changed a key that f used, Update calls f again until ctx is done, so f must be safe to repeat. If f writes nothing, Update returns
// the revision that f read.
//
// If f returns an error, Update writes nothing and returns that error. It fails with [ErrGuard] unless all guards, such as a lock's
// IsOwner, hold at the commit. Other errors are those of [Store.Txn]; a write whose outcome is unknown is never repeated.
func (s *Store) Update(ctx context.Context, f func(tx *Tx) error, guards ...Compare) (revision int64, err error) {
	if f == nil {
		return 0, &Error{Op: "update", Err: fmt.Errorf("%w: the function is nil", ErrInvalid)}
	}
	revision, conflict, err := s.tryUpdate(ctx, f, guards)
	if conflict == nil {
		return revision, err
	}
	// Calls that have conflicted on a key retry one at a time. If all retried at once, only one would succeed in each round.
	key := conflict.changedKey(s.current.Load())
	if err := s.retries.Take(ctx, key); err != nil {
		return 0, err
	}
	endTurn := sync.OnceFunc(func() { s.retries.Give(key) })
	defer endTurn()
	limit := time.AfterFunc(maxRetryTurn, endTurn)
	defer limit.Stop()
	for conflict != nil {
		revision, conflict, err = s.tryUpdate(ctx, f, guards)
	}
	return revision, err
}

// tryUpdate makes one attempt. It returns that attempt if a key that it used has changed.
func (s *Store) tryUpdate(ctx context.Context, f func(tx *Tx) error, guards []Compare) (revision int64, conflict *Tx, err error) {
	const op = "update"
	v, err := s.read(ctx, op)
	if err != nil {
		return 0, nil, err
	}
	tx := &Tx{view: View{v}, byKey: map[string]*txKey{}}
	if err := f(tx); err != nil {
		return 0, nil, err
	}
	txn := &Txn{Compares: guards, Then: []Op{{Txn: tx.txn()}}}
	if err := txn.validate(s.cfg.MaxTxnOps); err != nil {
		return 0, nil, &Error{Op: op, Err: err}
	}
	commit := s.txn
	if txn.readOnly() {
		commit = v.readTxn // at the revision that f read, so it cannot conflict
	}
	res, err := commit(ctx, op, txn)
	switch {
	case err != nil:
		return 0, nil, err
	case !res.Succeeded:
		return 0, nil, &Error{Op: op, Err: ErrGuard}
	case !res.Responses[0].Txn.Succeeded:
		return 0, tx, nil
	}
	return res.Revision, nil, nil
}

// Tx is one attempt of [Store.Update]. It reads the store at one revision, and sees its own writes. It is valid only until the function
// returns, and is not safe for concurrent use.
type Tx struct {
	view  View
	keys  []*txKey // in order of first use
	byKey map[string]*txKey
}

// txKey is a key that a Tx has used. ModRevision stays as it was read; the other fields follow the writes.
type txKey struct {
	KV
	exists, written bool
}

// Get returns a copy of a key's value.
func (tx *Tx) Get(key []byte) (value []byte, found bool) {
	k := tx.use(key)
	return bytes.Clone(k.Value), k.exists
}

// Put sets a key's value. A key that has a lease keeps it.
func (tx *Tx) Put(key, value []byte) {
	k := tx.use(key)
	k.Value, k.exists, k.written = bytes.Clone(value), true, true
}

// Delete deletes a key, if it exists.
func (tx *Tx) Delete(key []byte) {
	k := tx.use(key)
	k.Value, k.Lease = nil, 0
	k.exists, k.written = false, true
}

func (tx *Tx) use(key []byte) *txKey {
	k := tx.byKey[string(key)]
	if k == nil {
		k = &txKey{}
		k.KV, k.exists = tx.view.Get(key)
		k.Key = bytes.Clone(key)
		tx.byKey[string(key)] = k
		tx.keys = append(tx.keys, k)
	}
	return k
}

// txn returns a transaction that applies the writes if no key has changed since it was read.
func (tx *Tx) txn() *Txn {
	txn := &Txn{}
	for _, k := range tx.keys {
		txn.Compares = append(txn.Compares, Compare{Key: k.Key, Target: CompareMod, Number: k.ModRevision})
		switch {
		case k.written && k.exists:
			txn.Then = append(txn.Then, Op{Put: &PutRequest{Key: k.Key, Value: k.Value, Lease: k.Lease}})
		case k.written:
			txn.Then = append(txn.Then, Op{Delete: &DeleteRequest{Key: k.Key}})
		}
	}
	return txn
}

// changedKey returns the smallest of the keys that have changed since they were read, so that calls agree on it regardless of their order.
func (tx *Tx) changedKey(now *view) string {
	var least []byte
	for _, k := range tx.keys {
		kv, _ := View{now}.Get(k.Key)
		if kv.ModRevision != k.ModRevision && (least == nil || bytes.Compare(k.Key, least) < 0) {
			least = k.Key
		}
	}
	return string(least)
}
