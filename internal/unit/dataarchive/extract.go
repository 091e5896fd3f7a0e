//go:build linux || darwin

package dataarchive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash"
	"io"
	"strings"
)

// Extract fills a directory from a stream, which may be compressed with gzip, and reads the stream to its end. It does not sync.
//
// It also accepts an ordinary tar file, provided that it ends with the two empty blocks. An export is recognized by its first entry, so a
// partial export is never mistaken for such a file. Nothing is created outside the directory or through a symbolic link. The targets of
// symbolic links are kept as they are.
func Extract(ctx context.Context, from io.Reader, target Target) (Summary, error) {
	in, err := newInput(from)
	if err != nil {
		return Summary{}, err
	}
	t, err := openTree(target)
	if err != nil {
		return Summary{}, err
	}
	defer t.close()
	e := &extraction{in: in, tree: t}
	if err := e.run(ctx); errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		return Summary{}, fmt.Errorf("%w: it ends after %d bytes and %d whole entries", ErrTruncated, in.offset, e.Entries)
	} else if err != nil {
		return Summary{}, err
	}
	e.Owner = t.origin.Owner
	return e.Summary, t.finish()
}

type extraction struct {
	Summary
	in       *input
	tree     *tree
	isExport bool
}

func (e *extraction) run(ctx context.Context) error {
	for ctx.Err() == nil {
		switch atEnd, err := e.in.atEnd(); {
		case err != nil:
			return err
		case atEnd && e.isExport && !e.Verified:
			return fmt.Errorf("%w: it is an export, but lacks the count and the digest at the end", ErrTruncated)
		case atEnd && e.Entries == 0: // a crash can fill any file with zeros
			return errors.New("the archive has no entries, so it is empty or corrupt")
		case atEnd:
			return e.in.requireZeros(ctx)
		case e.Verified:
			return errors.New("the archive has entries after the end of the export")
		}
		if err := e.next(ctx); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// next extracts one entry. Each has its own tar.Reader, so that content can be read directly: a tar.Reader would turn holes into zeros.
func (e *extraction) next(ctx context.Context) error {
	offset, digest := e.in.offset, e.in.digest.Sum(nil)
	content := tar.NewReader(e.in)
	h, err := content.Next()
	switch {
	case errors.Is(err, tar.ErrHeader) && offset == 0:
		return errors.New("it is not a tar file: want one that is uncompressed, or compressed with gzip")
	case errors.Is(err, tar.ErrHeader):
		return fmt.Errorf("the archive is corrupt: it has no valid header at byte %d", offset)
	case err != nil && !errors.Is(err, tar.ErrInsecurePath): // the tree checks the name
		return err
	}
	switch comment := h.PAXRecords[commentKey]; {
	case !strings.HasPrefix(comment, commentPrefix):
	case offset == 0 && (comment == startComment || comment == newStartComment):
		e.isExport, e.New = true, comment == newStartComment
	case offset == 0:
		return fmt.Errorf("the archive has the format %.40q, want %q: upgrade the agent", comment, startComment)
	case !e.isExport || comment != endComment(e.Entries, digest):
		return errors.New("the archive is corrupt, or was edited: its count or its digest does not match its content")
	default:
		e.Verified = true
		return nil
	}
	if err := e.apply(ctx, h, content); err != nil {
		return err
	}
	_, err = io.CopyN(io.Discard, e.in, padding(e.in.offset))
	return err
}

// apply adds an entry to the tree, or reads a header that describes the archive.
func (e *extraction) apply(ctx context.Context, h *tar.Header, content io.Reader) error {
	switch {
	case h.Typeflag == typeVolume:
		return nil
	case h.Typeflag == tar.TypeXGlobalHeader && e.isExport && e.Entries == 1:
		return cmp.Or(checkGlobal(h), e.tree.origin.readFrom(h))
	case h.Typeflag == tar.TypeXGlobalHeader:
		return checkGlobal(h)
	case !e.isExport:
		if err := e.translate(h, content); err != nil {
			return entryError(h.Name, err)
		}
	}

	if err := e.tree.add(ctx, h, content, e.in); err != nil {
		return entryError(h.Name, err)
	}
	e.Entries++
	return nil
}

// checkGlobal rejects records that would apply to all later entries, since archive/tar ignores them.
func checkGlobal(h *tar.Header) error {
	for key := range h.PAXRecords {
		if key != commentKey && key != "GNU.volume.label" {
			return fmt.Errorf("the archive has the global pax record %.40q: create it without that", key)
		}
	}
	return nil
}

// readAhead is less than bufferSize, so that the content of a large file bypasses that buffer.
const readAhead = 64 << 10

// input is the uncompressed stream. It counts and digests what has been read.
type input struct {
	buffered *bufio.Reader
	digest   hash.Hash
	offset   int64
}

func newInput(from io.Reader) (*input, error) {
	buffered := bufio.NewReaderSize(from, readAhead)
	magic, err := buffered.Peek(3)
	if err == nil && bytes.Equal(magic, []byte{0x1f, 0x8b, 8}) {
		var unzipped *paddedGzip
		unzipped, err = newPaddedGzip(buffered)
		buffered = bufio.NewReaderSize(unzipped, readAhead)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("%w: it is empty, or ends before its first entry", ErrTruncated)
	}
	return &input{buffered: buffered, digest: newDigest()}, err
}

func (in *input) Read(p []byte) (int, error) {
	n, err := in.buffered.Read(p)
	in.digest.Write(p[:n])
	in.offset += int64(n)
	return n, err
}

// atEnd reports whether the two empty blocks follow. archive/tar does not distinguish them from a stream that ends between two entries.
func (in *input) atEnd() (bool, error) {
	blocks, err := in.buffered.Peek(2 * blockSize)
	if errors.Is(err, io.EOF) && !isZero(blocks) { // the header's error is more precise
		return false, nil
	}
	return isZero(blocks), err
}

// requireZeros reads the rest, which also makes gzip compare its checksum.
func (in *input) requireZeros(ctx context.Context) error {
	for rest := make([]byte, 16*blockSize); ctx.Err() == nil; {
		n, err := in.buffered.Read(rest)
		switch {
		case !isZero(rest[:n]):
			return errors.New("the archive is corrupt, or several were joined: it continues after its end")
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
	}
	return context.Cause(ctx)
}
