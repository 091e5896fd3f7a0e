package store

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// BenchmarkReplay opens a store whose 100,000 keys are all in its log.
func BenchmarkReplay(b *testing.B) {
	cfg := Config{Dir: b.TempDir()}
	s, err := Open(b.Context(), cfg)
	require.NoError(b, err)
	_, err = s.Put(b.Context(), PutRequest{Key: []byte("/first")})
	require.NoError(b, err)
	for n := range 1000 {
		ops := make([]Op, 100)
		for i := range ops {
			ops[i].Put = &PutRequest{Key: fmt.Appendf(nil, "/registry/pods/namespace/%06d%02d", n^5, i), Value: make([]byte, 256)}
		}
		_, err := s.Txn(b.Context(), Txn{Then: ops})
		require.NoError(b, err)
	}
	require.NoError(b, s.Close())

	b.ReportAllocs()
	for b.Loop() {
		s, err := Open(b.Context(), cfg)
		require.NoError(b, err)
		require.NoError(b, s.Close())
	}
}
