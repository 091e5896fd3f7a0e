package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// Storage is controlplane.BackupStorage, which documents it.
type Storage = interface {
	Put(ctx context.Context, name string, content io.Reader) error
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	List(ctx context.Context) (sizes map[string]int64, err error)
	Delete(ctx context.Context, name string) error
}

// Stored has the fields of controlplane.StoredBackup.
type Stored struct {
	Name    string    `json:"name"`
	Time    time.Time `json:"time"`
	Cluster string    `json:"cluster"`
	Bytes   int64     `json:"bytes"`
}

const (
	namePrefix = "keelson-"
	timeLayout = "20060102T150405Z"

	// requestTimeout limits a listing or a deletion.
	requestTimeout = time.Minute

	// clockSkew is how far the clock of an earlier backup's machine may have been ahead of this one's.
	clockSkew = time.Minute
)

var namePattern = regexp.MustCompile(`^` + namePrefix + `(\d{8}T\d{6}Z)-([0-9a-f]{16})\.backup$`)

// ClusterName returns a store's cluster ID as it appears in the names of its backups.
func ClusterName(id uint64) string { return fmt.Sprintf("%016x", id) }

// List returns the backups of all clusters in a storage, the oldest first. It skips other files.
func List(ctx context.Context, storage Storage) ([]Stored, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	sizes, err := storage.List(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the backups: %w", err)
	}
	var all []Stored
	for name, size := range sizes {
		match := namePattern.FindStringSubmatch(name)
		if match == nil {
			continue
		}
		if at, err := time.Parse(timeLayout, match[1]); err == nil {
			all = append(all, Stored{Name: name, Time: at, Cluster: match[2], Bytes: size})
		}
	}
	slices.SortFunc(all, byName)
	return all, nil
}

func byName(a, b Stored) int { return cmp.Compare(a.Name, b.Name) }

// nextName describes a backup of cluster that begins now. existing is the result of List.
func nextName(ctx context.Context, cluster string, existing []Stored) (Stored, error) {
	// A name has whole seconds, and the names alone must show which backup is the newest.
	for _, b := range existing {
		if ahead := time.Until(b.Time.Add(time.Second)); ahead > 0 && ahead <= clockSkew+time.Second && !rungroup.Sleep(ctx, ahead) {
			return Stored{}, ctx.Err()
		}
	}
	b := Stored{Time: time.Now().UTC().Truncate(time.Second), Cluster: cluster}
	b.Name = namePrefix + b.Time.Format(timeLayout) + "-" + cluster + ".backup"
	return b, nil
}

// save stores the output of write as b, which is from nextName.
func save(ctx context.Context, storage Storage, b Stored, write func(context.Context, io.Writer) error) (Stored, error) {
	transfer := newTransfer(ctx)
	defer transfer.stop()
	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(transfer.ctx, w)
		w.CloseWithError(err)
		written <- err
	}()
	content := &watchedReader{r: r, transfer: transfer}
	err := storage.Put(transfer.ctx, b.Name, content)
	r.Close()
	if writeErr := <-written; err == nil && writeErr != nil {
		err = fmt.Errorf("the storage reported success without having the whole backup: %w", writeErr)
	}
	if err != nil {
		return Stored{}, fmt.Errorf("store %s: %w", b.Name, transfer.explain(err))
	}
	b.Bytes = content.bytes.Load()
	return b, nil
}

func remove(ctx context.Context, storage Storage, name string) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := storage.Delete(ctx, name); err != nil {
		return fmt.Errorf("delete %s: %w", name, err)
	}
	return nil
}
