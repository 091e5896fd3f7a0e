package textfile

import (
	"bytes"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode converts UTF-16 with a byte order mark to UTF-8, removes byte order marks, and converts line endings to \n. Other bytes are left
// as they are, even if they are not valid UTF-8.
func Decode(data []byte) string {
	if bytes.HasPrefix(data, []byte("\xff\xfe")) || bytes.HasPrefix(data, []byte("\xfe\xff")) {
		data = data[:len(data)&^1] // a newline of one byte, appended by a shell, would become a part of the last value
	}
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // neither transformer rejects any input
	lines := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text))
	return strings.ReplaceAll(lines, "\n\ufeff", "\n") // each of the files that were concatenated has its own mark
}
