//go:build linux || darwin

package dataarchive

import (
	"bufio"
	"compress/gzip"
	"errors"
	"io"
)

// paddedGzip reads gzip members that may be followed by zeros, with which the tar of macOS and FreeBSD fills its last block in a pipe.
type paddedGzip struct {
	from   *bufio.Reader
	member *gzip.Reader
}

func newPaddedGzip(from *bufio.Reader) (*paddedGzip, error) {
	member, err := gzip.NewReader(from)
	if err != nil {
		return nil, err
	}
	member.Multistream(false)
	return &paddedGzip{from: from, member: member}, nil
}

func (g *paddedGzip) Read(p []byte) (int, error) {
	for {
		n, err := g.member.Read(p)
		if !errors.Is(err, io.EOF) {
			return n, err
		}
		if n > 0 {
			return n, nil
		}
		if err := g.nextMember(); err != nil {
			return 0, err
		}
	}
}

// nextMember returns io.EOF if only zeros are left.
func (g *paddedGzip) nextMember() error {
	for {
		b, err := g.from.ReadByte()
		if err != nil {
			return err
		}
		if b != 0 {
			break
		}
	}
	_ = g.from.UnreadByte() // it cannot fail after ReadByte
	err := g.member.Reset(g.from)
	g.member.Multistream(false)
	return err
}
