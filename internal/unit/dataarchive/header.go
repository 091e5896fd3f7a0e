//go:build linux || darwin

package dataarchive

import (
	"archive/tar"
	"bytes"
	"fmt"
	"hash"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"time"
)

const (
	blockSize  = 512
	bufferSize = 256 << 10

	// maxPath limits the names of entries, and thereby the number of open directories.
	maxPath = 4096

	// maxRecords is the most that archive/tar reads as the pax records of one entry.
	maxRecords = 1 << 20

	commentKey      = "comment"
	commentPrefix   = "keelson-data "
	startComment    = commentPrefix + "1"
	newStartComment = startComment + " new"
	endPrefix       = commentPrefix + "end "

	sparseMapKey    = "GNU.sparse.map"
	attributePrefix = "SCHILY.xattr."
)

// newDigest returns a digest that finds corruption. A cryptographic one would not stop an editor, who can replace it, and would take more
// CPU time than all the rest on a processor without instructions for it.
func newDigest() hash.Hash { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

func endComment(entries int64, digest []byte) string {
	return fmt.Sprintf("%sentries=%d crc32c=%x", endPrefix, entries, digest)
}

// padding returns the number of zeros that follow content of a size.
func padding(size int64) int64 { return -size & (blockSize - 1) }

// encodeHeader returns the blocks that precede the content of an entry. extents is nil unless that has holes, which archive/tar cannot
// write.
func encodeHeader(h *tar.Header, extents []extent) ([]byte, error) {
	var records []byte
	add := func(key, value string) { records = appendRecord(records, key, value) }
	plain := *h
	if extents != nil {
		add("GNU.sparse.size", strconv.FormatInt(h.Size, 10))
		add("GNU.sparse.numblocks", strconv.Itoa(len(extents))) // GNU tar needs it before the map
		add("GNU.sparse.name", h.Name)
		add(sparseMapKey, formatExtents(extents))
		plain.Name, plain.Size = "./GNUSparseFile.0/data", storedSize(extents) // for a reader that knows no holes
	}
	for _, text := range [][2]string{{"path", plain.Name}, {"linkpath", plain.Linkname}} {
		if len(text[1]) > 100 {
			add(text[0], text[1])
		}
	}
	if plain.Size >= 1<<33 {
		add("size", strconv.FormatInt(plain.Size, 10))
		plain.Size = 0
	}
	if uid, gid := uint32(h.Uid), uint32(h.Gid); max(uid, gid) >= 1<<21 {
		add("uid", fmt.Sprint(uid))
		add("gid", fmt.Sprint(gid))
		plain.Uid, plain.Gid = 0, 0
	}
	add("mtime", formatTime(h.ModTime))
	add("atime", formatTime(h.AccessTime))
	for _, key := range slices.Sorted(maps.Keys(h.PAXRecords)) {
		add(key, h.PAXRecords[key])
	}
	if len(records) > maxRecords {
		return nil, fmt.Errorf("its attributes take %d bytes, want at most %d", len(records), maxRecords)
	}
	size := int64(len(records))
	extended := encodeBlock(&tar.Header{Typeflag: tar.TypeXHeader, Name: "./PaxHeaders/entry", Mode: 0o600, Size: size})
	return slices.Concat(extended, records, make([]byte, padding(size)), encodeBlock(&plain)), nil
}

// appendRecord adds a pax record, which begins with its own length.
func appendRecord(records []byte, key, value string) []byte {
	rest := len(key) + len(value) + len(" =\n")
	digits := len(strconv.Itoa(rest + len(strconv.Itoa(rest))))
	return fmt.Appendf(records, "%d %s=%s\n", rest+digits, key, value)
}

func formatTime(t time.Time) string {
	seconds, nanoseconds := t.Unix(), t.Nanosecond()
	if seconds < 0 && nanoseconds > 0 {
		return fmt.Sprintf("-%d.%09d", -(seconds + 1), 1e9-nanoseconds)
	}
	return fmt.Sprintf("%d.%09d", seconds, nanoseconds)
}

// encodeBlock returns a ustar header. It cuts the names and the time to fit, and the other numbers must fit.
func encodeBlock(h *tar.Header) []byte {
	block := make([]byte, blockSize)
	copy(block[:100], h.Name)
	seconds := min(max(h.ModTime.Unix(), 0), 1<<33-1)
	copy(block[100:], fmt.Sprintf("%07o\x00%07o\x00%07o\x00%011o\x00%011o\x00", h.Mode, h.Uid, h.Gid, h.Size, seconds))
	checksum := block[148:156]
	copy(checksum, bytes.Repeat([]byte(" "), len(checksum)))
	block[156] = h.Typeflag
	copy(block[157:257], h.Linkname)
	copy(block[257:], "ustar\x0000")
	sum := 0
	for _, b := range block {
		sum += int(b)
	}
	copy(checksum, fmt.Sprintf("%06o\x00", sum))
	return block
}
