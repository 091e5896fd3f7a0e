package duplex_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

type hijackable struct {
	http.ResponseWriter
	conn    net.Conn
	buffers *bufio.ReadWriter
}

func (h hijackable) Hijack() (net.Conn, *bufio.ReadWriter, error) { return h.conn, h.buffers, nil }

func TestAcceptFreesTheBuffersAndKeepsTheirContent(t *testing.T) {
	client, server := memnet.Pipe()
	reader, writer := bufio.NewReader(strings.NewReader("read ahead, ")), bufio.NewWriter(server)
	_, err := reader.Peek(1)
	require.NoError(t, err)
	conn, err := duplex.Accept(hijackable{httptest.NewRecorder(), server, bufio.NewReadWriter(reader, writer)})
	require.NoError(t, err)
	require.Less(t, reader.Size()+writer.Size(), 100)

	_, err = io.WriteString(client, "sent later")
	require.NoError(t, err)
	require.NoError(t, client.Close())
	text, err := io.ReadAll(conn)
	require.NoError(t, err)
	require.Equal(t, "read ahead, sent later", string(text))
}
