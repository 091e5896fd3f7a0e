package unitlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sort"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/logstream"
)

const (
	markBytes    = 16
	markInterval = 10 * time.Millisecond // writes that follow a mark this closely share it
)

// timeIndex records when a log was written. The file times.N has the logstream.Marks of segment N, and is discarded with it. Output matters
// more than its times, so errors only lose marks. The log's mutex guards all but read.
type timeIndex struct {
	dir    string
	sizes  map[int64]int64 // by segment
	marked time.Time
}

func (x *timeIndex) path(segment int64) string {
	return filepath.Join(x.dir, fmt.Sprint("times.", segment))
}

// load finds the files of a log that is kept from start to end. It drops the marks of output that is gone, as after a loss of power.
func (x *timeIndex) load(entries []os.DirEntry, start, end int64) {
	for _, e := range entries {
		var segment int64
		if n, _ := fmt.Sscanf(e.Name(), "times.%d", &segment); n == 0 {
			continue
		}
		var size int64
		if f, err := os.Open(x.path(segment)); err == nil {
			size = marksBefore(f, end) * markBytes
			_ = f.Close()
		}
		needed := size > 0 && start < end && segment >= start/segmentBytes
		if needed && os.Truncate(x.path(segment), size) == nil {
			x.sizes[segment] = size
		} else {
			x.discard(segment)
		}
	}
}

// mark notes a write at an offset, and returns how many bytes that has taken.
func (x *timeIndex) mark(offset int64, now time.Time) int64 {
	segment := offset / segmentBytes
	if x.sizes[segment] > 0 && now.Sub(x.marked) < markInterval {
		return 0
	}
	f, err := os.OpenFile(x.path(segment), os.O_WRONLY|os.O_CREATE, 0o600) // each time, which saves every unit a file descriptor
	if err != nil {
		return 0
	}
	err = binary.Write(io.NewOffsetWriter(f, x.sizes[segment]), binary.BigEndian, []int64{offset, now.UnixMilli()})
	if errors.Join(err, f.Close()) != nil {
		return 0
	}
	x.sizes[segment] += markBytes
	x.marked = now
	return markBytes
}

// discard removes the marks of a segment, and returns their size.
func (x *timeIndex) discard(segment int64) int64 {
	size := x.sizes[segment]
	delete(x.sizes, segment)
	_ = os.Remove(x.path(segment)) // at worst it goes with the directory
	return size
}

func (x *timeIndex) size() (total int64) {
	for _, size := range x.sizes {
		total += size
	}
	return total
}

// read returns the marks that apply to the output between two offsets.
func (x *timeIndex) read(from, to int64) (marks []logstream.Mark) {
	for ; from < to; from = nextSegment(from) {
		f, err := os.Open(x.path(from / segmentBytes))
		if err != nil {
			continue
		}
		for _, m := range readMarks(f, max(0, marksBefore(f, from+1)-1), marksBefore(f, to)) {
			if len(marks) == 0 || m.Offset > marks[len(marks)-1].Offset { // a loss of power can leave zeros
				marks = append(marks, m)
			}
		}
		_ = f.Close()
	}
	return marks
}

// marksBefore counts the marks in a file that precede an offset.
func marksBefore(f *os.File, offset int64) int64 {
	size, _ := f.Seek(0, io.SeekEnd) // 0 after an error
	return int64(sort.Search(int(size/markBytes), func(i int) bool {
		found := readMarks(f, int64(i), int64(i)+1)
		return len(found) == 0 || found[0].Offset >= offset
	}))
}

func readMarks(f *os.File, first, end int64) []logstream.Mark {
	marks := make([]logstream.Mark, max(0, end-first))
	if binary.Read(io.NewSectionReader(f, first*markBytes, int64(len(marks))*markBytes), binary.BigEndian, marks) != nil {
		return nil
	}
	return marks
}
