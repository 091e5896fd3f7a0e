package textfile_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/files/textfile"
)

func TestDecode(t *testing.T) {
	for data, want := range map[string]string{
		"":                             "",
		"a":                            "a",
		"\ufeff":                       "",
		"\ufeffä\r\nb\rc\n":            "ä\nb\nc\n",
		"\ufeffa\r\n\ufeffb":           "a\nb",
		"\xff\xfe\xe4\x00\r\x00\n\x00": "ä\n",
		"\xfe\xff\x00\xe4\x00\n":       "ä\n",
		"\xff\xfea\x00\n":              "a",
		"M\xfcller":                    "M\xfcller",
	} {
		require.Equal(t, want, textfile.Decode([]byte(data)), "%q", data)
	}
}
