package wire

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/linger"
	"github.com/keelson-dev/keelson/internal/tests/teststream"
)

// receiveSocket returns the input that a handler gets for the bytes of a WebSocket, and whether that was closed.
func receiveSocket(t *testing.T, stream []byte, isDial bool) (input string, closed bool) {
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header = http.Header{
		"Connection": {"Upgrade"}, "Upgrade": {"websocket"}, "Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {"AAAAAAAAAAAAAAAAAAAAAA=="},
	}
	conn, err := linger.Accept(teststream.Response(stream), r)
	require.NoError(t, err)
	defer conn.CloseNow()
	conn.SetReadLimit(-1)
	var frames bytes.Buffer
	s := &streamSocket{conn: conn, frames: duplex.NewSender(&frames), isDial: isDial}
	require.Error(t, s.receive(t.Context()))
	for frames.Len() > 0 {
		channel, data, err := duplex.ReadFrame(&frames)
		require.NoError(t, err)
		if channel == duplex.Stdin {
			input, closed = input+string(data), closed || len(data) == 0
		} else {
			require.True(t, channel == duplex.Resize && !isDial && len(data) < maxResize, "channel %d has %q", channel, data)
		}
	}
	return input, closed
}

// FuzzStreamSocket checks that a client reaches only its channels, and that a broken connection neither alters nor completes its input.
func FuzzStreamSocket(f *testing.F) {
	const (
		mask  = "    " // turns a space into channel 0, $ into 4, and ABC into abc
		hello = "\x82\x84" + mask + " ABC"
	)
	f.Add([]byte(hello+"\x82\x81"+mask+" \x88\x80"+mask), uint16(7), true)
	f.Add([]byte("\x02\x81"+mask+" \x89\x80"+mask+"\x80\x82"+mask+"AB"), uint16(13), true)
	f.Add([]byte("\x82\x83"+mask+"$[]\x81\x81"+mask+"A"), uint16(8), false)
	f.Fuzz(func(t *testing.T, stream []byte, cut uint16, isDial bool) {
		whole, closed := receiveSocket(t, append([]byte(hello), stream...), isDial)
		part, closedEarly := receiveSocket(t, stream[:int(cut)%(len(stream)+1)], isDial)
		require.True(t, strings.HasPrefix(whole, "abc"+part), "got %q, and from a part %q", whole, part)
		require.True(t, closed || !closedEarly, "the cut has closed the input")
	})
}
