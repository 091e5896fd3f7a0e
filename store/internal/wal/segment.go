package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	hostfiles "github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/store/internal/filesystem"
)

// segment is one of the files.
type segment struct {
	header
	number uint64
	file   file
	size   int64 // of the file
	end    int64 // of the frames
	sealed bool
	held   []byte // all of the file, as it was when the log was opened; nil if it is not in memory
}

const (
	lockName   = "lock"
	newName    = "new.tmp"
	freePrefix = "free-"
	freeSuffix = ".tmp"
)

func segmentName(number uint64) string { return fmt.Sprintf("%016x.wal", number) }

func freeName(number uint64) string { return fmt.Sprintf("%s%016x%s", freePrefix, number, freeSuffix) }

// segmentNumber returns the number in a segment's name.
func segmentNumber(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, ".wal")
	n, err := strconv.ParseUint(digits, 16, 64)
	return n, ok && err == nil && segmentName(n) == name
}

func isFree(name string) bool {
	return strings.HasPrefix(name, freePrefix) && strings.HasSuffix(name, freeSuffix)
}

// makeSegment begins a segment that has room for more bytes beyond its state, in the file that was prepared, a free one
// or a new one. It returns when all of it is on disk.
func (l *Log) makeSegment(number, firstFrame uint64, more int) (s *segment, err error) {
	s = &segment{number: number, header: header{log: l.id, salt: rand.Uint64(), segment: number, frame: firstFrame}}
	content := l.state.encode(make([]byte, frameHead))
	s.end = int64(headerSize + padded(len(content)-frameHead))
	least := s.end + int64(more) + frameHead + 8 // and a seal
	name, made := newName, true
	switch prepared := l.prepared(); {
	case prepared >= least:
		s.size = prepared
	case len(l.free) > 0 && l.free[0].size >= least:
		name, s.size = l.free[0].name, l.free[0].size
		l.mu.Lock()
		l.free = l.free[1:]
		l.mu.Unlock()
	default:
		// Of large frames several are to fit, but most of a low disk is left for the snapshot that frees it.
		wanted := min(max(l.nextSize(), int64(more)*growth), l.segmentBytes)
		s.size, made = max(least, min(wanted, max(l.freeSpace()/4, leastBytes))), false
	}
	state := finishFrame(content, kindState, firstFrame, s.salt)
	fill := func(f file) error {
		s.bytes = uint64(s.size)
		first := append(s.header.encode(), state...)
		if !made && s.size <= mostAtOnce {
			first = append(first, make([]byte, s.size-int64(len(first)))...) // as what is prepared has it
		}
		return fillFile(f, made, first, s.size)
	}
	err = l.publish(name, made, number, fill)
	if small := max(least, leastBytes); filesystem.Full(err) && !made && s.size > small { // a smaller one may still fit
		s.size = small
		err = l.publish(name, made, number, fill)
	}
	if hostfiles.Busy(err) {
		if isFree(name) {
			l.mu.Lock()
			l.free = append(l.free, freeFile{name: name, size: s.size})
			l.mu.Unlock()
		}
		made = false
		err = l.publishSpare(number, fill)
	}
	if filesystem.Full(err) {
		_ = l.files.remove(newName) // it holds the blocks that it did get
		return nil, fmt.Errorf("%w: %w", errLittleSpace, err)
	}
	if err != nil {
		return nil, err
	}
	if err := l.files.syncDir(); err != nil {
		return nil, err
	}
	s.file, err = l.files.open(segmentName(number))
	return s, err
}

// publish fills a file that is made already, or a new one, and renames it to a segment. It closes the file before, as Windows requires.
func (l *Log) publish(name string, made bool, number uint64, fill func(file) error) error {
	open := l.files.create
	if made {
		open = l.files.open
	}
	f, err := open(name)
	if err != nil {
		return err
	}
	if err := errors.Join(fill(f), f.Close()); err != nil {
		return err
	}
	return l.files.rename(name, segmentName(number))
}

// publishSpare takes the place of publish if another process holds that file. What a crash leaves of the spare is a free file.
func (l *Log) publishSpare(number uint64, fill func(file) error) (err error) {
	name := freeName(rand.Uint64())
	f, err := l.files.createSpare(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := fill(f); err != nil {
		return err
	}
	return hostfiles.Retry(func() error { return l.files.rename(name, segmentName(number)) })
}

// fillFile puts the beginning of a segment on disk.
func fillFile(f file, made bool, first []byte, size int64) (err error) {
	has := int64(0)
	if made { // also one that is used again may be shorter, if it did not say its size
		if has, err = f.size(); err != nil {
			return err
		}
	}
	if has < size {
		if err := f.allocate(size); err != nil {
			return err
		}
	}
	if _, err := f.WriteAt(first, 0); err != nil {
		return err
	}
	return f.sync()
}

// place makes of places in a frame, which is at an offset of the segment, those in the segment.
func (s *segment) place(places []location, at int64) []location {
	for i := range places {
		places[i].segment, places[i].offset = s, places[i].offset+at
	}
	return places
}

// seal ends a segment: the next one is there.
func (s *segment) seal(nextFrame uint64) error {
	p := appendUint64(make([]byte, frameHead, 64), s.number+1)
	if err := s.file.appendAt(finishFrame(p, kindSealed, nextFrame, s.salt), s.end); err != nil {
		return err
	}
	s.sealed = true
	if err := s.file.sync(); err != nil {
		return err
	}
	if f, ok := s.file.(*osFile); ok { // nothing more is written, so it needs no buffer
		return f.direct.close()
	}
	return nil
}

// release frees the segments whose entries are all gone. The newest stays.
func (l *Log) release() error {
	newest := l.segments[len(l.segments)-1]
	oldest := l.state.oldest(newest.number)
	for l.segments[0].number < oldest {
		s := l.segments[0]
		l.mu.Lock()
		l.segments, l.retired = l.segments[1:], append(l.retired, s)
		l.mu.Unlock()
		if err := s.file.Close(); err != nil {
			return err
		}
	}
	return unlessBusy(l.freeRetired())
}

// freeRetired frees the files of retired segments, oldest first, each durably before the next. So one that is busy holds back the later
// ones: a gap in the numbers would look like corruption.
func (l *Log) freeRetired() error {
	for len(l.retired) > 0 {
		s := l.retired[0]
		reuse := len(l.free) < keepFree && s.size == l.segmentBytes
		var err error
		if reuse {
			err = l.files.rename(segmentName(s.number), freeName(s.number))
		} else {
			err = l.files.remove(segmentName(s.number))
		}
		if err != nil {
			return err
		}
		l.mu.Lock()
		l.retired = slices.Delete(l.retired, 0, 1)
		if reuse {
			l.free = append(l.free, freeFile{name: freeName(s.number), size: s.size})
		}
		l.mu.Unlock()
		// Otherwise a crash could leave the name on a file that has been used again, or a later name gone and this not.
		if err := l.files.syncDir(); err != nil {
			return err
		}
	}
	return nil
}
