package agent_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/tests/teststream"
)

// FuzzExecInput checks that a command gets exactly its input, and its end only if the client has sent that.
func FuzzExecInput(f *testing.F) {
	f.Add([]byte("\x00\x00\x02in\x04\x00\x02{}\x04\x00\x0b{\"Width\":8}\x00\x00\x00\x00\x00\x04late"))
	f.Add([]byte("\x09\x00\x00\x00\x00\x01a\x04\x00\x01{\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, stream []byte) {
		want, complete := "", false
		for r := bytes.NewReader(stream); !complete; {
			channel, data, err := duplex.ReadFrame(r)
			if err != nil || (channel == duplex.Resize && json.Unmarshal(data, &client.TerminalSize{}) != nil) {
				break
			}
			if channel == duplex.Stdin {
				want, complete = want+string(data), len(data) == 0
			}
		}
		var got []byte
		var err error
		r := httptest.NewRequest(http.MethodPost, "/exec/default/unit?command=cat", nil)
		duplex.Request(r.Header)
		agent.ExecHandler(func(_ context.Context, e *agent.Exec) error {
			got, err = io.ReadAll(e.Stdin)
			return err
		}).ServeHTTP(teststream.Response(stream), r)
		require.Equal(t, want, string(got))
		require.Equal(t, complete, err == nil, "error: %v", err)
	})
}

// cannedStream is a client whose calls all return the same bytes.
type cannedStream struct {
	client.Client
	stream []byte
}

func (c cannedStream) Do(context.Context, *client.Request) (*client.Response, error) {
	return &client.Response{Body: io.NopCloser(bytes.NewReader(c.stream))}, nil
}

// FuzzExecOutput checks that a client gets exactly the output, and success only if the agent has reported that.
func FuzzExecOutput(f *testing.F) {
	f.Add([]byte("\x01\x00\x03out\x02\x00\x03err\x05\x00\x00\x03\x00\x0a{\"code\":0}\x01\x00\x04late"))
	f.Add([]byte("\x03\x00\x0a{\"code\":3}"))
	f.Add([]byte("\x01\x00\x04cut"))
	f.Fuzz(func(t *testing.T, stream []byte) {
		want, r := map[byte]string{}, bytes.NewReader(stream)
		channel, data, err := duplex.ReadFrame(r)
		for ; err == nil && channel != duplex.Exit; channel, data, err = duplex.ReadFrame(r) {
			want[channel] += string(data)
		}
		var result duplex.Result
		succeeded := err == nil && json.Unmarshal(data, &result) == nil && result == duplex.Result{}
		var stdout, stderr bytes.Buffer
		c := client.For(cannedStream{stream: stream}, kind.Job)
		err = c.Exec(t.Context(), "default", "unit", []string{"true"}, client.Streams{Stdout: &stdout, Stderr: &stderr})
		require.Equal(t, want[duplex.Stdout], stdout.String())
		require.Equal(t, want[duplex.Stderr], stderr.String())
		require.Equal(t, succeeded, err == nil, "error: %v", err)
	})
}
