//go:build linux || darwin

package dataarchive

import (
	"archive/tar"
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

	startComment    = commentPrefix + "1"
	newStartComment = startComment + " new"
	endPrefix       = commentPrefix + "end "

	sparseMapKey    = "GNU.sparse.map"
	attributePrefix = "SCHILY.xattr."
)

// newDigest returns a digest that finds corruption. A cryptographic one would not stop an editor, who can replace it, and would take more
// CPU time than all the rest on a CPU without instructions for it.
func newDigest() hash.Hash { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

func endComment(entries int64, digest []byte) string {
	return fmt.Sprintf("%sentries=%d crc32c=%x", endPrefix, entries, digest)
}

// padding returns the number of zeros that follow content of a size.
func padding(size int64) int64 { return -size & (blockSize - 1) }

// appendHeader adds the blocks that precede the content of an entry. extents is nil unless the entry has holes, which archive/tar cannot
// write.
func appendHeader(blocks []byte, h *tar.Header, extents []extent) ([]byte, error) {
	records := make([]byte, 0, blockSize)
	add := func(key, value string) { records = appendRecord(records, key, value) }
	plain := *h
	if extents != nil {
		add("GNU.sparse.size", strconv.FormatInt(h.Size, 10))
		add("GNU.sparse.numblocks", strconv.Itoa(len(extents))) // GNU tar needs it before the map
		add("GNU.sparse.name", h.Name)
		add(sparseMapKey, formatExtents(extents))
		plain.Name, plain.Size = "./GNUSparseFile.0/data", storedSize(extents) // for a reader that does not support holes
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
	blocks = appendBlock(blocks, &tar.Header{Typeflag: tar.TypeXHeader, Name: "./PaxHeaders/entry", Mode: 0o600, Size: size})
	blocks = append(blocks, records...)
	blocks = append(blocks, make([]byte, padding(size))...)
	return appendBlock(blocks, &plain), nil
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

// appendBlock adds a ustar header. It cuts the names and the time to fit, and the other numbers must fit.
func appendBlock(blocks []byte, h *tar.Header) []byte {
	blocks = append(blocks, make([]byte, blockSize)...)
	block := blocks[len(blocks)-blockSize:]
	copy(block[:100], h.Name)
	putOctal(block[100:107], h.Mode)
	putOctal(block[108:115], int64(h.Uid))
	putOctal(block[116:123], int64(h.Gid))
	putOctal(block[124:135], h.Size)
	putOctal(block[136:147], min(max(h.ModTime.Unix(), 0), 1<<33-1))
	copy(block[148:], "        ") // the checksum counts as spaces
	block[156] = h.Typeflag
	copy(block[157:257], h.Linkname)
	copy(block[257:], "ustar\x0000")
	var sum int64
	for _, b := range block[:265] {
		sum += int64(b)
	}
	putOctal(block[148:154], sum)
	block[154] = 0
	return blocks
}

func putOctal(field []byte, n int64) {
	for i := len(field) - 1; i >= 0; i-- {
		field[i] = '0' + byte(n&7)
		n >>= 3
	}
}
