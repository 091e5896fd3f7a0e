package backup

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"filippo.io/age"

	"github.com/keelson-dev/keelson/store"
)

const (
	formatName    = "keelson-backup"
	formatVersion = 1

	ageMagic  = "age-encryption.org/"
	gzipMagic = "\x1f\x8b"

	// scryptWork makes a guess cost 64 MiB. The default of four times as much would exceed the memory of a small control plane.
	scryptWork = 16

	progressStep = 1 << 20
)

// Options has the fields of controlplane.BackupOptions.
type Options struct {
	Passphrase string
	Progress   func(bytes int64)
}

// Info has the fields of controlplane.BackupInfo.
type Info struct {
	Time      time.Time
	Revision  int64
	Keys      int64
	Encrypted bool
}

type header struct {
	Format  string    `json:"format"`
	Version int       `json:"version"`
	Time    time.Time `json:"time"`
	Cluster string    `json:"cluster,omitempty"` // from ClusterName; earlier releases did not write it
}

// Write writes a backup of a store.
func Write(ctx context.Context, s *store.Store, w io.Writer, o Options) error {
	counted := &progress{report: o.Progress}
	w = io.MultiWriter(w, counted)
	finish := func() error { return nil }
	if o.Passphrase != "" {
		recipient, err := age.NewScryptRecipient(o.Passphrase)
		if err != nil {
			return err
		}
		recipient.SetWorkFactor(scryptWork)
		encrypted, err := age.Encrypt(w, recipient)
		if err != nil {
			return err
		}
		w, finish = encrypted, encrypted.Close
	}
	buffered := bufio.NewWriterSize(w, 64<<10)
	compressed, err := gzip.NewWriterLevel(buffered, gzip.BestSpeed)
	if err != nil {
		return err
	}
	// After an error nothing is closed, so that the partial output cannot be mistaken for a complete backup.
	for _, step := range []func() error{
		func() error {
			h := header{formatName, formatVersion, time.Now().UTC(), ClusterName(s.Position().ClusterID)}
			return json.NewEncoder(compressed).Encode(h)
		},
		func() error { return s.Snapshot(ctx, compressed) },
		compressed.Close, buffered.Flush, finish,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	counted.flush()
	return nil
}

// Verify reads a whole backup into a store in memory.
func Verify(ctx context.Context, r io.Reader, o Options) (Info, error) {
	return readIntoMemory(ctx, r, o, func(*store.Store, string) error { return nil })
}

func readIntoMemory(ctx context.Context, r io.Reader, o Options, finish func(s *store.Store, cluster string) error) (Info, error) {
	return read(ctx, r, o, func(snapshot io.Reader) (*store.Store, error) {
		return store.Open(ctx, store.Config{Restore: snapshot, QuotaBytes: -1})
	}, finish)
}

// checkIntegrity checks the passphrase, the header and the checksums of the output of Write. Unlike Verify, it needs little memory.
func checkIntegrity(ctx context.Context, r io.Reader, passphrase string) error {
	file := &source{ctx: ctx, r: r}
	var h header
	snapshot, _, err := unwrap(bufio.NewReaderSize(file, 64<<10), passphrase, &h)
	if err != nil {
		return file.blame(err)
	}
	if h.Format == "" {
		return file.blame(damaged(errors.New("it has no header")))
	}
	if _, err := io.Copy(io.Discard, snapshot); err != nil {
		return file.blame(damaged(err))
	}
	return nil
}

// read passes a backup's snapshot to open, and closes the store that it returns. If the backup is intact, it first calls finish with
// the cluster that the header names.
func read(
	ctx context.Context, r io.Reader, o Options,
	open func(snapshot io.Reader) (*store.Store, error), finish func(s *store.Store, cluster string) error,
) (Info, error) {
	counted := &progress{report: o.Progress}
	file := &source{ctx: ctx, r: io.TeeReader(r, counted)}
	var h header
	snapshot, info, err := unwrap(bufio.NewReaderSize(file, 64<<10), o.Passphrase, &h)
	if err != nil {
		return Info{}, file.blame(err)
	}
	content := &source{ctx: ctx, r: snapshot}
	s, err := open(content)
	if err != nil {
		switch {
		case content.err != nil:
			err = damaged(content.err)
		case errors.Is(err, store.ErrCorrupt) && info.Time.IsZero():
			err = fmt.Errorf("this is not a Keelson backup, or it is damaged: %w", err)
		case errors.Is(err, store.ErrCorrupt):
			err = damaged(err)
		}
		return Info{}, file.blame(err)
	}
	status, err := s.Status(ctx)
	if _, rest := io.Copy(io.Discard, snapshot); rest != nil { // the checksums are at the end
		err = file.blame(damaged(rest))
	}
	if err == nil {
		err = finish(s, h.Cluster)
	}
	if err = errors.Join(err, s.Close()); err != nil {
		return Info{}, err
	}
	counted.flush()
	info.Revision, info.Keys = status.RestoredRevision, status.Keys
	return info, nil
}

// ErrUnencrypted is returned for a backup that lacks the encryption that the reader expects.
var ErrUnencrypted = errors.New("a passphrase was given, but this is not an encrypted backup, so anyone could have written it")

// unwrap decrypts and decompresses a backup, and fills h. A bare snapshot, as earlier releases documented for backups, is passed through.
func unwrap(r *bufio.Reader, passphrase string, h *header) (snapshot io.Reader, info Info, err error) {
	if _, err := r.Peek(1); err != nil {
		return nil, info, errors.New("the backup is empty")
	}
	switch info.Encrypted = startsWith(r, ageMagic); {
	case info.Encrypted && passphrase == "":
		return nil, info, errors.New("the backup is encrypted: give its passphrase")
	case info.Encrypted:
		identity, err := age.NewScryptIdentity(passphrase)
		if err != nil {
			return nil, info, err
		}
		decrypted, err := age.Decrypt(r, identity)
		if errors.As(err, new(*age.NoIdentityMatchError)) {
			return nil, info, errors.New("the passphrase is wrong for this backup")
		} else if err != nil {
			return nil, info, damaged(err)
		}
		r = bufio.NewReader(decrypted)
	case passphrase != "":
		return nil, info, fmt.Errorf("%w: "+
			"if you trust it, use 'backup restore' or 'backup verify' with no passphrase in the flags or the environment; "+
			"a server can then start on the restored directory with its passphrase, and without --restore", ErrUnencrypted)
	case !startsWith(r, gzipMagic):
		return r, info, nil
	}
	decompressed, err := gzip.NewReader(r)
	if err != nil {
		return nil, info, damaged(err)
	}
	r = bufio.NewReader(decompressed)
	line, err := r.ReadSlice('\n')
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
		return nil, info, damaged(err)
	}
	switch {
	case json.Unmarshal(line, h) != nil || h.Format != formatName:
		return nil, info, errors.New("this is not a Keelson backup, or it is damaged: it has no header")
	case h.Version > formatVersion:
		return nil, info, fmt.Errorf("the backup has format version %d, and this release reads up to %d: use the release that wrote it", h.Version, formatVersion)
	}
	info.Time = h.Time
	return r, info, nil
}

func startsWith(r *bufio.Reader, magic string) bool {
	head, _ := r.Peek(len(magic))
	return bytes.Equal(head, []byte(magic))
}

func damaged(err error) error {
	return fmt.Errorf("the backup is truncated or damaged, so use another copy: %w", err)
}

// source is a reader that stops when a context is canceled, and remembers its first error.
type source struct {
	ctx context.Context
	r   io.Reader
	err error
}

func (s *source) Read(p []byte) (n int, err error) {
	if err = s.ctx.Err(); err == nil {
		n, err = s.r.Read(p)
	}
	if err != nil && !errors.Is(err, io.EOF) && s.err == nil {
		s.err = err
	}
	return n, err
}

// blame returns the reader's own error if it had one, since err is then only its consequence.
func (s *source) blame(err error) error {
	if s.err != nil {
		return fmt.Errorf("read the backup: %w", s.err)
	}
	return err
}

// progress counts the bytes that are written to it.
type progress struct {
	report          func(int64)
	total, reported int64
}

func (p *progress) Write(b []byte) (int, error) {
	if p.total += int64(len(b)); p.total-p.reported >= progressStep {
		p.flush()
	}
	return len(b), nil
}

func (p *progress) flush() {
	if p.report != nil && p.total > p.reported {
		p.report(p.total)
	}
	p.reported = p.total
}
