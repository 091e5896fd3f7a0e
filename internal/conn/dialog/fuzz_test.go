package dialog_test

import (
	"context"
	"io"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/dialog"
)

func addStreams(f *testing.F) {
	for _, stream := range []string{"one\ntwo\n", "\n!notice\n{}\n", "!whole\n!cut", "cut", "a\r\n", strings.Repeat("a", 4096) + "\nb\n"} {
		f.Add(stream)
	}
}

// wholeLines returns the lines before the first one that is cut off or too long.
func wholeLines(stream string) (lines []string) {
	for line := range strings.Lines(stream) {
		if !strings.HasSuffix(line, "\n") || len(line) > 4096 {
			break
		}
		lines = append(lines, strings.TrimSuffix(line[:len(line)-1], "\r"))
	}
	return lines
}

func FuzzMessages(f *testing.F) {
	addStreams(f)
	f.Fuzz(func(t *testing.T, stream string) {
		var got []string
		server := &dialog.Server{Timeout: time.Hour, Opened: func() func() { return func() {} }}
		server.Respond = func(_ context.Context, message []byte) ([]byte, error) {
			got = append(got, string(message))
			return []byte("ok"), nil
		}
		response := httptest.NewRecorder()
		err := server.Serve(t.Context(), response, strings.NewReader(stream))
		require.Equal(t, wholeLines(stream), got)
		require.Equal(t, strings.Repeat("ok\n", len(got)), response.Body.String())
		require.Equal(t, len(got) > 0, err == nil, "error: %v", err)
	})
}

func FuzzResponses(f *testing.F) {
	addStreams(f)
	f.Fuzz(func(t *testing.T, stream string) {
		var signals []string
		c := dialog.Client{
			Post: func(context.Context, *dialog.Input) (io.ReadCloser, error) {
				return io.NopCloser(strings.NewReader(stream)), nil
			},
			OnSignal: func() { signals = append(signals, "") },
			OnNotice: func(notice []byte) { signals = append(signals, "!"+string(notice)) },
		}
		response, err := c.Send(t.Context(), []byte("message"))
		c.Close()
		lines := wholeLines(stream)
		first := slices.IndexFunc(lines, func(line string) bool { return line != "" && line[0] != '!' })
		if first < 0 {
			require.Error(t, err)
			require.Equal(t, lines, signals)
			return
		}
		require.NoError(t, err)
		require.Equal(t, lines[:first+1], append(signals[:first], string(response)))
	})
}
