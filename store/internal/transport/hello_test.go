package transport

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

// FuzzHello fuzzes the first message of connections between members.
func FuzzHello(f *testing.F) {
	f.Add(hello{kind: helloRaft, from: "a", to: "b", cluster: 7}.encode())
	f.Add(hello{kind: helloStore}.encode())
	f.Fuzz(func(t *testing.T, p []byte) {
		h, err := readHello(bytes.NewReader(p))
		if err != nil {
			return
		}
		again := h.encode()
		require.Equal(t, p[:len(again)], again)
	})
}
