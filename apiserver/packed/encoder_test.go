package packed_test

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/packed"
)

// Open is the decoder of package s2, as in every release.
func TestEveryLengthOfACopyComesBack(t *testing.T) {
	require.Less(t, len(packed.Dictionary), 32<<10, "offsets must fit in 16 bits")
	random := rand.NewChaCha8([32]byte{})
	noise := make([]byte, 16<<10)
	_, _ = random.Read(noise)
	for length := range 700 {
		comesBack(t, bytes.Join([][]byte{noise[:length], pod(t)[:200], noise[:length], {'x'}}, nil))
		comesBack(t, bytes.Join([][]byte{noise[:100], packed.Dictionary[len(packed.Dictionary)-length:], noise[:100]}, nil))
		comesBack(t, bytes.Join([][]byte{noise[:100], make([]byte, length)}, nil))
	}
	comesBack(t, append(bytes.Clone(noise), noise...))
	comesBack(t, bytes.Join([][]byte{noise, noise[:len(noise)-500], packed.Dictionary[:500]}, nil))
}

func TestPackIsAsShortAsWithS2(t *testing.T) {
	reference := s2.MakeDictManual(packed.Dictionary, 0).Encode(nil, pod(t))
	require.LessOrEqual(t, len(packed.Pack(pod(t))), len(reference)*105/100)
}

// BenchmarkPackInNewGoroutine includes any growth of the stack, as a request would.
func BenchmarkPackInNewGoroutine(b *testing.B) {
	data, done := pod(b), make(chan []byte)
	for b.Loop() {
		go func() { done <- packed.Pack(data) }()
		<-done
	}
	b.ReportMetric(float64(len(packed.Pack(data))), "bytes")
}
