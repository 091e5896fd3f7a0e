package yamlfile

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"github.com/keelson-dev/keelson/internal/files/textfile"
)

// Text returns data as UTF-8 without a byte order mark. Every line ends with \n, including the last one.
// Its errors do not quote the data, which may hold secrets.
func Text(data []byte) ([]byte, error) {
	text := []byte(textfile.Decode(data))
	n := 0
	for line := range bytes.Lines(text) {
		n++
		if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 { // a JSON decoder or a reader of tokens would misread it silently
			return nil, fmt.Errorf("line %d is not UTF-8: save the file as UTF-8", n)
		}
	}
	if len(text) > 0 && text[len(text)-1] != '\n' {
		text = append(text, '\n')
	}
	return text, nil
}
