package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

// target is a store that operations are run on: over gRPC or in the same process. caller numbers who calls, from 0.
type target interface {
	put(ctx context.Context, caller int, key, value []byte) error
	get(ctx context.Context, caller int, key []byte, serializable bool) error
	// list reads the first keys of a range and returns how many there were.
	list(ctx context.Context, caller int, from, end []byte, limit int) (int, error)
	// txn puts the key if it exists and reads it otherwise.
	txn(ctx context.Context, caller int, key, value []byte) error
	// fill puts several keys in one transaction.
	fill(ctx context.Context, caller int, keys, values [][]byte) error
	// watch opens a watcher of all keys of a range, from now on.
	watch(ctx context.Context, caller int, from, end []byte) (watcher, error)
}

// watcher delivers events.
type watcher interface {
	// next waits for events, and returns how many there were and the value of the oldest. To look at each takes longer than
	// to deliver it.
	next(ctx context.Context) (n int, oldest []byte, err error)
}

const (
	valueSize = 256
	// listed is how many keys the operations range and page ask for. A range has so many keys, a page is the first of
	// a range with all that are left.
	listed = 1000
	// digits are at the end of a key.
	digits = 8
	// fillOps is how many keys one transaction puts while a store is filled: etcd takes up to 128.
	fillOps = 100
)

// The keys that a run puts, gets and lists. The busy ones are those that watchers see.
const (
	keyPrefix  = "/registry/pods/namespace/"
	busyPrefix = "/busy/"
)

// makeKeys returns n keys in order.
func makeKeys(prefix string, n int) [][]byte {
	keys := make([][]byte, n)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "%s%0*d", prefix, digits, i)
	}
	return keys
}

// prefixEnd returns the end of the range of the keys with a prefix whose last byte is not 0xff.
func prefixEnd(prefix string) []byte {
	end := []byte(prefix)
	end[len(end)-1]++
	return end
}

var errShort = errors.New("bench: a range has fewer keys than were asked for")

// spelling makes the keys that makeKeys does, each in its caller's memory and until the next one: to look up one of many
// takes as long as some of the operations that are measured.
type spelling [][]byte

func newSpelling(prefix string, callers int) spelling {
	s := make(spelling, callers)
	for caller := range s {
		s[caller] = append(make([]byte, 0, 128), makeKeys(prefix, 1)[0]...) // no two callers share a cache line
	}
	return s
}

func (s spelling) key(caller, n int) []byte {
	key := s[caller]
	for at := len(key) - 1; at >= len(key)-digits; at-- {
		key[at] = byte('0' + n%10)
		n /= 10
	}
	return key
}

// newOperation returns the operation of a name for callers from 0 on, on so many keys that are there already.
func newOperation(name string, t target, callers, keys int) (measure.Operation, error) {
	value := make([]byte, valueSize)
	names := newSpelling(keyPrefix, callers)
	key := func(caller int, r *rand.Rand) []byte { return names.key(caller, r.IntN(keys)) }
	switch name {
	case "put":
		return func(ctx context.Context, caller int, r *rand.Rand) error {
			return t.put(ctx, caller, key(caller, r), value)
		}, nil
	case "get", "serializable get":
		serializable := strings.HasPrefix(name, "serializable")
		return func(ctx context.Context, caller int, r *rand.Rand) error {
			return t.get(ctx, caller, key(caller, r), serializable)
		}, nil
	case "range", "page":
		n := min(listed, keys)
		return func(ctx context.Context, caller int, r *rand.Rand) error {
			at := r.IntN(keys - n + 1)
			end := prefixEnd(keyPrefix)
			if name == "range" {
				end = append(bytes.Clone(names.key(caller, at+n-1)), 0)
			}
			got, err := t.list(ctx, caller, names.key(caller, at), end, n)
			if err == nil && got != n {
				err = fmt.Errorf("%w: %d of %d", errShort, got, n)
			}
			return err
		}, nil
	case "txn":
		return func(ctx context.Context, caller int, r *rand.Rand) error {
			return t.txn(ctx, caller, key(caller, r), value)
		}, nil
	}
	return nil, fmt.Errorf("bench: no operation %q", name)
}

// fillAll puts all keys, with random values and several callers.
func fillAll(ctx context.Context, t target, keys [][]byte) error {
	const callers = 8
	failed := make(chan error, callers)
	for caller := range callers {
		go func() {
			random := rand.NewChaCha8([32]byte{byte(caller)})
			for at := caller * fillOps; at < len(keys); at += callers * fillOps {
				data := make([]byte, fillOps*valueSize)
				_, _ = random.Read(data) // it cannot fail
				values := slices.Collect(slices.Chunk(data, valueSize))
				if err := t.fill(ctx, caller, keys[at:min(at+fillOps, len(keys))], values); err != nil {
					failed <- err
					return
				}
			}
			failed <- nil
		}()
	}
	var err error
	for range callers {
		err = errors.Join(err, <-failed)
	}
	return err
}

// stamp makes a value that tells when it was put, as time since start.
func stamp(start time.Time) []byte {
	value := make([]byte, valueSize)
	binary.BigEndian.PutUint64(value, uint64(time.Since(start)))
	return value
}

// age returns how long ago a value was put.
func age(start time.Time, value []byte) time.Duration {
	return time.Since(start) - time.Duration(binary.BigEndian.Uint64(value))
}
