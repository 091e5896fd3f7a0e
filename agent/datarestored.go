package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/dataarchive"
)

// restoredDir is the subdirectory of DataDir/data into which a backup tool restores directories. No release reports or opens anything in
// it, so a stale or unfinished copy is never taken for the original. It is on the same file system, so taking a directory copies nothing.
const restoredDir = "restored"

// listRestored sends the directories in restoredDir, and a note about each entry that takeRestored would reject.
func (d *dataStore) listRestored(s *archiveStream) error {
	path := filepath.Join(d.root, restoredDir)
	entries, err := os.ReadDir(path)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: restore the directories as the agent's user", err)
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case len(entries) == 0:
		return fmt.Errorf("there is nothing in %s: restore directories from a backup into it first", path)
	}

	for _, e := range entries {
		dir, _, problem := d.findRestored(e.Name())
		if problem != nil {
			err = s.Send(duplex.Stderr, []byte(problem.Error()))
		} else {
			err = s.SendJSON(agentapi.RestoredFrame, dir)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// findRestored returns the directory of which an entry of restoredDir is a copy. Only the entry itself is looked at, because a unit can
// imitate a directory anywhere among its files.
func (d *dataStore) findRestored(name string) (dir agentapi.DataDirectory, _ dataFiles, _ error) {
	if name != filepath.Base(name) || !filepath.IsLocal(name) {
		return dir, dataFiles{}, fmt.Errorf("%q: want the ID of a directory", name)
	}
	relative := filepath.Join(restoredDir, name)
	path := filepath.Join(d.root, relative)
	info, err := os.Lstat(path)
	if err != nil {
		return dir, dataFiles{}, err
	}

	dir, identified := d.identify(relative)
	content, err := filesIn(path)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return dir, content, fmt.Errorf("%w: restore it as the agent's user", err)
	case !info.IsDir() || !identified || err != nil:
		return dir, content, fmt.Errorf("%s is not a copy of a directory data/ID: want its %s and %s", path, dataOwnerFile, dataFilesDir)
	}
	return dir, content, d.checkKind(dir)
}

// takeRestored turns an entry of restoredDir into an unowned directory. After a crash, it is complete in one of the two places.
func (d *dataStore) takeRestored(ctx context.Context, name string) (agentapi.ArchiveResult, error) {
	relative := filepath.Join(restoredDir, name)
	h := d.hold(relative)
	if h == nil {
		return agentapi.ArchiveResult{}, errDataHeld
	}
	defer h.release()
	original, content, err := d.findRestored(name)
	if err != nil {
		return agentapi.ArchiveResult{}, err
	}

	// The moves of the original do not concern the copy.
	err = errors.Join(content.rename(dataFilesDir), removeDurably(content.root, dataOfferedFile))
	if err == nil {
		err = files.ReplacePath(filepath.Join(content.root, dataImportedFile), nil, 0o600)
	}
	if err == nil {
		err = syncRestored(content.root)
	}
	if err != nil {
		return agentapi.ArchiveResult{}, err
	}

	dir := unownedLike(original.Owner)
	if err := d.rename(relative, dir); err != nil {
		return agentapi.ArchiveResult{}, err
	}
	_ = os.Remove(filepath.Join(d.root, restoredDir)) // succeeds after the last entry, so that no backup includes it
	d.reportImport(ctx, dir)
	return agentapi.ArchiveResult{Imported: dir}, nil
}

// syncRestored makes a directory durable, which a backup tool does not.
func syncRestored(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	return dataarchive.Sync(dir)
}
