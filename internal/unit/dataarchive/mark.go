package dataarchive

import (
	"archive/tar"
	"io"
	"strings"
)

// An export begins and ends with a pax comment that has this prefix.
const (
	commentKey    = "comment"
	commentPrefix = "keelson-data "
)

// IsExport reports whether a stream begins as an uncompressed export does.
func IsExport(from io.Reader) bool {
	h, err := tar.NewReader(from).Next()
	return err == nil && strings.HasPrefix(h.PAXRecords[commentKey], commentPrefix)
}
