package dataarchive

import "errors"

// ErrTruncated is wrapped by the error for a stream that ends early.
var ErrTruncated = errors.New("the archive is truncated")

// Source is a directory to write.
type Source struct {
	Dir string

	// Owner describes whose data it is.
	Owner string

	// New means that no unit has finished initializing the data.
	New bool

	// Skipped is called with the name of each socket. It may be nil.
	Skipped func(name string)

	// Progress is called after each entry with the number of entries so far. It may be nil.
	Progress func(entries int64)
}

// Target is where to extract a stream.
type Target struct {
	// Dir exists and is empty. After an error, the caller removes it.
	Dir string

	// Fits returns an error unless the disk has space for that many more bytes. It may be nil.
	Fits func(bytes int64) error
}

// Summary describes a stream that was extracted.
type Summary struct {
	Entries int64

	// Verified means that it is an export with the right count and digest, and not an ordinary tar file.
	Verified bool

	// New is Source.New, and Owner is Source.Owner. That is empty for an ordinary tar file, and for an export of release 8f0d9d3b.
	New   bool
	Owner string

	// Skipped names some of the attributes and ACLs in an ordinary tar file that this system does not have.
	Skipped []string
}
