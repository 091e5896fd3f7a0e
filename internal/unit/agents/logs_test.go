package agents

import (
	"bytes"
	"compress/gzip"
	"io"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/unit/logstream"
)

func TestCompressedLogOutlivesItsCompressor(t *testing.T) {
	only := gzip.NewWriter(nil)
	compressors := &sync.Pool{New: func() any { return only }}
	first, err := compressLog(compressors, &savedLog{logstream.Excerpt{Offset: 7, Text: []byte("first")}, "a", 1})
	require.NoError(t, err)
	_, err = compressLog(compressors, &savedLog{logstream.Excerpt{Text: []byte("second")}, "b", 2})
	require.NoError(t, err)

	r, err := gzip.NewReader(bytes.NewReader(first))
	require.NoError(t, err)
	text, err := io.ReadAll(r)
	require.NoError(t, err)
	require.Equal(t, []string{"a.1", "7", "first"}, []string{r.Name, r.Comment, string(text)})
}
