package mvcc

import (
	"bytes"
	"fmt"
	"math"
	"runtime"
	"testing"
	"unsafe"
	"weak"

	"github.com/stretchr/testify/require"
)

// TestForms stores versions on both sides of each limit of a packed record, alone and after a version of each form.
func TestForms(t *testing.T) {
	const room = maxPacked - packedSize - 1
	text := func(n int) []byte { return bytes.Repeat([]byte("abcdefg"), n)[:n] }
	for name, c := range map[string]struct {
		kv     KV
		sub    int32
		packed bool
	}{
		"nil value":      {kv: KV{Key: text(2), Version: 1}, packed: true},
		"empty value":    {kv: KV{Key: text(2), Value: []byte{}, Version: 1}, packed: true},
		"tombstone":      {kv: KV{Key: text(1)}, packed: true},
		"longest value":  {kv: KV{Key: text(1), Value: text(room), Version: 1}, packed: true},
		"longer value":   {kv: KV{Key: text(1), Value: text(room + 1), Version: 1}},
		"longest key":    {kv: KV{Key: text(255), Value: text(3), Version: 1}, packed: true},
		"longer key":     {kv: KV{Key: text(256), Value: text(3), Version: 1}},
		"long tombstone": {kv: KV{Key: text(257)}},
		"no key":         {kv: KV{Value: text(3), Version: 1}},
		"highest numbers": {
			kv:  KV{Key: text(1), CreateRevision: math.MaxInt64, ModRevision: math.MaxInt64, Version: math.MaxUint32},
			sub: 65535, packed: true,
		},
		"higher version": {kv: KV{Key: text(1), Version: math.MaxUint32 + 1}},
		"higher sub":     {kv: KV{Key: text(1), Version: 1}, sub: 65536},
		"negative sub":   {kv: KV{Key: text(1), Version: 1}, sub: -1},
		"lease":          {kv: KV{Key: text(1), Value: text(3), CreateRevision: 2, ModRevision: 3, Version: 4, Lease: 5}},
	} {
		t.Run(name, func(t *testing.T) {
			first, leased := New(&KV{Key: c.kv.Key, Version: 1}, 0, nil), New(&KV{Key: c.kv.Key, Version: 1, Lease: 1}, 0, nil)
			for _, prev := range []*Version{nil, first, leased, leased.Follow(first)} {
				given := c.kv
				given.Key, given.Value = bytes.Clone(given.Key), bytes.Clone(given.Value)
				v := New(&given, c.sub, prev)
				clear(given.Key)
				clear(given.Value)

				require.Equal(t, c.packed, v.isPacked())
				require.Zero(t, uintptr(unsafe.Pointer(v.record()))%unsafe.Alignof(*v))
				require.Same(t, prev, v.Prev())
				requireVersion(t, c.kv, c.sub, v)
				requireVersion(t, c.kv, c.sub, v.Follow(nil))
			}
		})
	}
}

func requireVersion(t *testing.T, want KV, sub int32, v *Version) {
	t.Helper()
	got := KV{Value: []byte("stale"), Lease: -1}
	v.Load(&got)
	require.Equal(t, want, got)
	require.Equal(t, len(got.Key), cap(got.Key))
	require.Equal(t, len(got.Value), cap(got.Value))

	require.Equal(t, want, KV{
		Key: got.Key, Value: v.Value(), CreateRevision: v.Created(), ModRevision: v.Revision(), Version: v.Number(), Lease: v.Lease(),
	})
	require.Equal(t, string(want.Key), v.Name())
	require.Equal(t, want.Version == 0, v.Tombstone())
	require.Equal(t, sub, v.Sub())
	require.EqualValues(t, len(want.Key)+len(want.Value)+160, VersionSize(v))
}

func TestOverheadCoversEveryForm(t *testing.T) {
	require.LessOrEqual(t, int(unsafe.Sizeof(link{})+unsafe.Sizeof(loose{})), VersionOverhead)
}

// TestTreeKeepsNoOldRecord replaces every version of a tree whose nodes have got their prefixes and bounds in all possible ways.
func TestTreeKeepsNoOldRecord(t *testing.T) {
	const n = 3000
	var tr Tree
	version := func(i int) *Version { return New(&KV{Key: fmt.Appendf(nil, "/k/%05d", i), Version: 1}, 0, nil) }
	var old []weak.Pointer[Version]
	for i := range n {
		for _, v := range []*Version{version(n - 1 - i), version(n + i*7%n)} {
			tr.Set(v)
			old = append(old, weak.Make(v))
		}
	}
	for i := range 2 * n {
		if i < n/2 && i%10 > 0 {
			tr.Remove(version(i).Name())
		} else {
			tr.Set(version(i))
		}
	}

	runtime.GC()
	for _, p := range old {
		require.Nil(t, p.Value())
	}
	runtime.KeepAlive(&tr)
}
