package oracle

import (
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

// TestCases replays the sequences on which compat/differential found a difference, against the envtest binary.
func TestCases(t *testing.T) {
	names, err := filepath.Glob("testdata/cases/*.jsonl")
	require.NoError(t, err)
	require.NotEmpty(t, names)
	dir := t.TempDir()
	program, err := BuildKeelson(t.Context(), "../..", dir)
	require.NoError(t, err)
	s, err := StartAPIServer(t.Context(), program, dir, SequenceFlags("http://127.0.0.1:0")...) // Keelson does not use etcd
	require.NoError(t, err)
	defer s.Close()
	var group errgroup.Group
	group.SetLimit(16) // a watch takes a second
	var id atomic.Uint32
	for _, name := range names {
		cases, err := ReadCases(name)
		require.NoError(t, err)
		for line, c := range cases {
			group.Go(func() error {
				found, _, err := c.Check(t.Context(), s.Server, id.Add(1))
				// A recording shows writes within one second. A replay that took longer proves nothing about unchanged objects.
				for replays := 1; replays < 10 && len(found) == 1 && found[0].inconclusive; replays++ {
					found, _, err = c.Check(t.Context(), s.Server, id.Add(1))
				}
				switch {
				case c.Open && len(found) == 0:
					t.Errorf("%s:%d: %s: the difference is gone: remove \"open\" from the case", name, line+1, c.Signature)
				case !c.Open && len(found) > 0:
					t.Errorf("%s:%d: %s: %s", name, line+1, found[0].Signature, found[0].Detail)
				}
				return err
			})
		}
	}
	require.NoError(t, group.Wait())
}
