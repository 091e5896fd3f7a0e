package encoding

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store/internal/fault"
)

// TestDecoder decodes one value of each type, and rejects truncated input.
func TestDecoder(t *testing.T) {
	p := binary.AppendVarint(binary.AppendUvarint([]byte{7}, 300), -300)
	p = AppendBytes(binary.BigEndian.AppendUint64(p, 1<<60), []byte("text"))
	read := func(p []byte) error {
		d := Decoder{Rest: p}
		kind, n, signed, fixed, text := d.Byte(), d.Uint(), d.Int(), d.Fixed(), d.Bytes()
		if err := d.End(); err != nil {
			return err
		}
		require.Equal(t, []any{byte(7), uint64(300), int64(-300), uint64(1 << 60), "text"}, []any{kind, n, signed, fixed, string(text)})
		return nil
	}
	require.NoError(t, read(p))
	for n := range p {
		require.ErrorIs(t, read(p[:n]), fault.ErrCorrupt, n)
	}
	require.ErrorIs(t, read(append(p, 0)), fault.ErrCorrupt, "more than that")
}

func FuzzDecoder(f *testing.F) {
	f.Add(AppendBytes(nil, []byte("text")))
	f.Fuzz(func(t *testing.T, p []byte) {
		d := Decoder{Rest: p}
		n := d.Count()
		require.LessOrEqual(t, n, len(p), "a list can't be longer than what is there")
		d = Decoder{Rest: p}
		if text := d.Bytes(); d.Err == nil {
			d = Decoder{Rest: AppendBytes(nil, text)}
			require.Equal(t, text, d.Bytes())
			require.NoError(t, d.End())
		}
	})
}
