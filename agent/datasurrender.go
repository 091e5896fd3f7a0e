package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// surrenderedPrefix is the prefix of the new name of dataFilesDir in a directory that has moved to another machine, so that no release
// starts a unit on it. The generation on the target follows. Renaming needs no space on a full disk.
const surrenderedPrefix = "surrendered-"

// dataFiles is the subdirectory that has a unit's files.
type dataFiles struct {
	root, name    string
	surrenderedTo int64 // 0 if the name is dataFilesDir
}

// filesIn returns fs.ErrNotExist if a directory has no files under either name.
func filesIn(root string) (dataFiles, error) {
	_, err := os.Stat(filepath.Join(root, dataFilesDir))
	if !errors.Is(err, fs.ErrNotExist) {
		return dataFiles{root: root, name: dataFilesDir}, err
	}
	entries, err := os.ReadDir(root)
	if err != nil {
		return dataFiles{}, err
	}
	for _, e := range entries {
		suffix, found := strings.CutPrefix(e.Name(), surrenderedPrefix)
		if to, err := strconv.ParseInt(suffix, 10, 64); found && err == nil {
			return dataFiles{root: root, name: e.Name(), surrenderedTo: to}, nil
		}
	}
	return dataFiles{}, fs.ErrNotExist
}

func (f dataFiles) path() string { return filepath.Join(f.root, f.name) }

// rename is durable when it returns.
func (f dataFiles) rename(name string) error {
	root, err := os.OpenRoot(f.root)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	if name != f.name {
		if err := files.RenameIn(root, f.name, name); err != nil {
			return err
		}
	}
	return files.SyncDir(root, ".")
}

// mayBecome reports whether the files may get a generation. A surrender is undone only by a decision that was stored after it, and not by
// an earlier one that a restore has brought back.
func (f dataFiles) mayBecome(generation int64) bool { return f.surrenderedTo < generation }

// noteOffer is called before the export of a move. A failure does not abort the export, so that data can leave a full disk.
func (d *dataStore) noteOffer(f dataFiles, to int64) {
	if err := files.ReplacePath(filepath.Join(f.root, dataOfferedFile), strconv.AppendInt(nil, to, 10), 0o600); err != nil {
		d.agent.cfg.Logger.Warn("cannot record that lasting data is being moved", zap.Error(err))
	}
}

// record reports the existing directory to the control plane, unless the control plane is up to date about it.
func (d *unitData) record() error {
	text, _ := os.ReadFile(filepath.Join(d.root, dataOfferedFile)) // most have none
	offered, _ := strconv.ParseInt(string(text), 10, 64)
	if offered <= d.directory.Generation {
		offered = 0
	}
	if d.recorded && offered == 0 {
		return nil
	}
	if _, err := d.reportOpen(agentapi.DataRequest{Offered: offered}); err != nil || offered == 0 {
		return err
	}
	return removeDurably(d.root, dataOfferedFile) // a member of an earlier release has ignored it, and it would prevent offline starts
}

// surrender is called after the export of a move, while the directory is still held. Its workers have finished, and so have forgotten their
// saved units.
func (s *archiveStream) surrender(ctx context.Context, f dataFiles, to int64) error {
	if err := s.Send(agentapi.ExportedFrame, nil); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, s.input); err != nil || ctx.Err() != nil {
		return errors.New("the move was canceled")
	}
	if err := f.rename(surrenderedPrefix + strconv.FormatInt(to, 10)); err != nil {
		return fmt.Errorf("surrender the directory: %w", err)
	}
	return nil
}
