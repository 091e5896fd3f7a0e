package store

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVersions(t *testing.T) {
	s, err := Open(t.Context(), Config{})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close()) }()
	key := []byte("a")
	put := func(value string) int64 {
		t.Helper()
		res, err := s.Put(t.Context(), PutRequest{Key: key, Value: []byte(value)})
		require.NoError(t, err)
		return res.Revision
	}
	values := func() (out []string) {
		t.Helper()
		v, err := s.View(t.Context())
		require.NoError(t, err)
		for _, kv := range v.Versions(key) {
			if kv.Version == 0 {
				out = append(out, "deleted")
			} else {
				out = append(out, string(kv.Value))
			}
		}
		return out
	}
	require.Empty(t, values())
	put("1")
	second := put("2")
	_, err = s.Delete(t.Context(), DeleteRequest{Key: key})
	require.NoError(t, err)
	last := put("3")
	require.Equal(t, []string{"3", "deleted", "2", "1"}, values())
	require.NoError(t, s.Compact(t.Context(), second))
	require.Equal(t, []string{"3", "deleted", "2"}, values())
	require.NoError(t, s.Compact(t.Context(), last))
	require.Equal(t, []string{"3"}, values())
	require.Empty(t, View{}.Versions(key))

	v, err := s.View(t.Context())
	require.NoError(t, err)
	put("4")
	require.Len(t, v.Versions(key), 1, "a view does not get later versions")
}
