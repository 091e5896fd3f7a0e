package gateway

import (
	"bytes"
	"encoding/binary"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

// FuzzGRPCBody breaks a stream of messages anywhere. Exactly the whole ones must pass, and without a budget also a part of a large one.
func FuzzGRPCBody(f *testing.F) {
	for _, cut := range []uint32{0, 3, 5, 12, 20_000, 70_000, 105_100, 1 << 20} {
		for _, chunk := range []uint16{0, 6, 32767} {
			f.Add([]byte{0, 2, 200, 1, 255, 0, 9}, cut, chunk, false)
			f.Add([]byte{0, 2, 200, 1, 255, 0, 9}, cut, chunk, true)
		}
	}
	f.Fuzz(func(t *testing.T, roots []byte, cut uint32, chunk uint16, exhausted bool) {
		var stream []byte
		want := 0
		for _, root := range roots[:min(len(roots), 20)] {
			size := int(root) * int(root)
			stream = binary.BigEndian.AppendUint32(append(stream, 0), uint32(size))
			stream = append(stream, bytes.Repeat([]byte{root}, size)...)
			if int64(len(stream)) <= int64(cut) {
				want = len(stream)
			}
		}
		stream = stream[:min(int64(cut), int64(len(stream)))]
		var held atomic.Int64
		if exhausted {
			held.Store(maxHeldBytes)
		}
		before, source := held.Load(), io.MultiReader(bytes.NewReader(stream), iotest.ErrReader(io.ErrUnexpectedEOF))
		body := &grpcBody{source: io.NopCloser(source), response: &http.Response{}, allHeld: &held}
		var got bytes.Buffer
		_, err := io.CopyBuffer(struct{ io.Writer }{&got}, body, make([]byte, int(chunk)%bufferBytes+1))
		require.NoError(t, err)
		require.NoError(t, body.Close())
		require.True(t, bytes.HasPrefix(stream, got.Bytes()))
		if !exhausted || got.Len() != len(stream) {
			require.Equal(t, want, got.Len())
		}
		require.Equal(t, "14", body.response.Trailer.Get("Grpc-Status"))
		require.Equal(t, before, held.Load())
	})
}
