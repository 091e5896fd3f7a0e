package gateway

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
)

func FuzzFrameScanner(f *testing.F) {
	lookalike := []byte{0, 0, 4, 3, 0, 0, 0, 0, 1, 0, 0, 0, 1}
	for chunk := range uint8(20) {
		f.Add(lookalike, uint32(http2.ErrCodeProtocol), chunk)
		f.Add(bytes.Repeat(lookalike, 30), uint32(http2.ErrCodeRefusedStream), chunk)
	}
	f.Fuzz(func(t *testing.T, data []byte, code uint32, chunk uint8) {
		var stream bytes.Buffer
		framer := http2.NewFramer(&stream, nil)
		require.NoError(t, framer.WriteSettings())
		require.NoError(t, framer.WriteRSTStream(1, http2.ErrCodeCancel))
		require.NoError(t, framer.WriteData(3, false, data))
		require.NoError(t, framer.WriteRSTStream(3, http2.ErrCode(code)))
		var s frameScanner
		for p := range slices.Chunk(stream.Bytes(), int(chunk)+1) {
			s.scan(p)
		}
		require.Equal(t, http2.ErrCode(code) == http2.ErrCodeProtocol, s.protocolError.Load())
	})
}
