package logs_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/kubelet/logs"
)

func TestDockerFormat(t *testing.T) {
	file := filepath.Join(t.TempDir(), "log")
	require.NoError(t, os.WriteFile(file, []byte(`{"log":"a \u003cb\u003e","stream":"stdout","time":"2026-01-02T03:04:05.5Z"}
{"log":" c\n","stream":"stdout","attrs":{"tag":"x"},"time":"2026-01-02T03:04:06Z"}
{"log":"cut off by a cra
{"other":"JSON"}
{"log":"\n","stream":"stderr","time":"2026-01-02T03:04:07Z"}
{"log":"d\r\n","stream":"stderr","time":"2026-01-02T03:04:08Z"}
`), 0o600))
	for want, options := range map[string]logs.Options{
		"a <b> c\n\nd\r\n":                 {},
		"2026-01-02T03:04:05.5Z a <b> c\n": {Stream: "stdout", Timestamps: true},
		"d\r\n":                            {Tail: num(1)},
	} {
		var got strings.Builder
		require.NoError(t, logs.Copy(t.Context(), &got, func() (logs.File, error) { return os.Open(file) }, options))
		require.Equal(t, want, got.String())
	}
}
