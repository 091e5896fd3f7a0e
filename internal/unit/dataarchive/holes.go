//go:build linux || darwin

package dataarchive

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// maxExtents keeps the map of a file well below maxRecords. Beyond it, the smallest holes are sent as zeros, and are found again by
	// writeAroundZeros.
	maxExtents = 16 << 10

	// holeSize is the smallest hole of the usual file systems.
	holeSize = 4096
)

// extent is a part of a file that is not a hole.
type extent struct{ offset, length int64 }

func (e extent) end() int64 { return e.offset + e.length }

// findExtents returns nil for a file without holes. Otherwise the last extent is empty and at the end, from which GNU tar takes the size.
func findExtents(fd int, size int64) ([]extent, error) {
	if hole, err := unix.Seek(fd, 0, unix.SEEK_HOLE); size == 0 || (err == nil && hole >= size) {
		return nil, nil
	}
	var extents []extent
	var ignored int64 // the size of the holes that are too small to list
	for at := int64(0); at < size; {
		start, err := unix.Seek(fd, at, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			break
		}
		if err == nil {
			at, err = unix.Seek(fd, start, unix.SEEK_HOLE)
		}
		if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOTSUP) {
			return nil, nil
		}
		if err != nil {
			return nil, fmt.Errorf("find its holes: %w", err)
		}
		extents = appendExtent(extents, extent{offset: start, length: at - start}, ignored)
		for len(extents) > maxExtents {
			ignored = max(2*ignored, holeSize)
			merged := extents[:0]
			for _, e := range extents {
				merged = appendExtent(merged, e, ignored)
			}
			extents = merged
		}
	}
	return append(extents, extent{offset: size}), nil
}

func appendExtent(extents []extent, next extent, ignored int64) []extent {
	if last := len(extents) - 1; last >= 0 && next.offset-extents[last].end() <= ignored {
		extents[last].length = next.end() - extents[last].offset
		return extents
	}
	return append(extents, next)
}

func storedSize(extents []extent) (size int64) {
	for _, e := range extents {
		size += e.length
	}
	return size
}

func formatExtents(extents []extent) string {
	var text []byte
	for _, e := range extents {
		text = fmt.Appendf(text, ",%d,%d", e.offset, e.length)
	}
	return string(text[1:])
}

// parseExtents reads the map of a file with a size.
func parseExtents(text string, size int64) (extents []extent, _ error) {
	var end int64
	for pair := range slices.Chunk(strings.Split(text, ","), 2) {
		offset, offsetErr := strconv.ParseInt(pair[0], 10, 64)
		length, lengthErr := strconv.ParseInt(pair[len(pair)-1], 10, 64)
		inside := offset >= end && length >= 0 && length <= size-offset
		if errors.Join(offsetErr, lengthErr) != nil || len(pair) != 2 || !inside {
			return nil, errors.New("its map of holes is invalid")
		}
		extents, end = append(extents, extent{offset: offset, length: length}), offset+length
	}
	return extents, nil
}

func isZero(data []byte) bool {
	return len(data) == 0 || (data[0] == 0 && bytes.Equal(data[1:], data[:len(data)-1]))
}

// writeAroundZeros leaves holes for the blocks of zeros in data, and returns how much it has written.
func writeAroundZeros(file *os.File, data []byte, offset int64) (written int, _ error) {
	for len(data) > 0 {
		n := 0
		for n < len(data) && !isZero(data[n:min(n+holeSize, len(data))]) {
			n = min(n+holeSize, len(data))
		}
		if _, err := file.WriteAt(data[:n], offset); err != nil {
			return written, err
		}
		written += n
		n = min(n+holeSize, len(data))
		data, offset = data[n:], offset+int64(n)
	}
	return written, nil
}
