package duplex_test

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/tests/teststream"
)

func addStreams(f *testing.F) {
	f.Add([]byte("\x00\x00\x02in\x01\x00\x03out\x05\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x04late\x01\x00\x00"))
	f.Add([]byte("\x01\x00\x01a\x03\x00\x02{}\x01\x00\x00"))
	f.Add([]byte("\x06\x00\x00\x07\x00\x00\x08\x00\x00\x00\x00\x01a\x00\xff\xffcut"))
}

// payloadOf returns the bytes of a channel, and whether its half-close precedes the end of the stream and, for output, a reset.
func payloadOf(stream []byte, want byte) (payload string, complete bool) {
	for r := bytes.NewReader(stream); ; {
		switch channel, data, err := duplex.ReadFrame(r); {
		case err != nil, channel == duplex.Exit && want == duplex.Stdout:
			return payload, false
		case channel == want && len(data) == 0:
			return payload, true
		case channel == want:
			payload += string(data)
		}
	}
}

func FuzzReadFrame(f *testing.F) {
	addStreams(f)
	f.Fuzz(func(t *testing.T, stream []byte) {
		var again bytes.Buffer
		r, sender := iotest.OneByteReader(bytes.NewReader(stream)), duplex.NewSender(&again)
		channel, data, err := duplex.ReadFrame(r)
		for ; err == nil; channel, data, err = duplex.ReadFrame(r) {
			require.NoError(t, sender.Send(channel, data))
		}
		require.ErrorIs(t, err, io.ErrUnexpectedEOF)
		rest, same := bytes.CutPrefix(stream, again.Bytes())
		require.True(t, same, "the frames encode as %q", &again)
		require.True(t, len(rest) < 3 || len(rest)-3 < int(rest[1])<<8+int(rest[2]), "a whole frame is left: %q", rest)
	})
}

func FuzzDialOutput(f *testing.F) {
	addStreams(f)
	f.Fuzz(func(t *testing.T, stream []byte) {
		conn, err := duplex.Dial(t.Context(), "unit", func(context.Context, io.Reader) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(stream)), nil
		})
		require.NoError(t, err)
		defer conn.Reset()
		got, err := io.ReadAll(conn)
		want, complete := payloadOf(stream, duplex.Stdout)
		require.Equal(t, want, string(got))
		require.Equal(t, complete, err == nil, "error: %v", err)
	})
}

func FuzzDialInput(f *testing.F) {
	addStreams(f)
	f.Fuzz(func(t *testing.T, stream []byte) {
		near, unit := memnet.Pipe()
		go duplex.DialServer{}.Serve(teststream.Response(stream), httptest.NewRequest(http.MethodPost, "/", nil), near)
		got, err := io.ReadAll(unit)
		want, complete := payloadOf(stream, duplex.Stdin)
		require.Equal(t, want, string(got))
		require.Equal(t, complete, err == nil, "error: %v", err)
	})
}
