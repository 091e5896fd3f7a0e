package agent

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/dataarchive"
)

// stagingPrefix is the name prefix of a directory that is being imported. The ID of the agent's process follows. No release reports such a
// directory, since its name differs from the name in its dataOwnerFile.
const stagingPrefix = "importing."

// unownedLike returns a new directory that is listed under the name of an owner, and belongs to no unit or set.
//
// The prefix of the UID is permanent: recovery and the list of problems recognize such a directory by it.
func unownedLike(owner agentapi.DataOwner) agentapi.DataDirectory {
	owner.UID, owner.Member = types.UID("imported-"+rand.Text()), false
	return agentapi.DataDirectory{Owner: owner, Generation: 1}
}

func (d *dataStore) checkImport(dir agentapi.DataDirectory, bytes int64) error {
	if err := d.checkKind(dir); err != nil {
		return err
	}
	return d.fits(bytes)
}

// checkKind fails unless this agent can take data of an owner's kind.
func (d *dataStore) checkKind(dir agentapi.DataDirectory) error {
	if !dir.Valid() || d.agent.supervisorOf(dir.Owner.Resource) == nil {
		return fmt.Errorf("the agent cannot run %s: choose one that has a Runner for that kind", dir.Owner.Describe())
	}
	return dataarchive.Supported()
}

// importMoved creates the directory on the target of a move.
func (d *dataStore) importMoved(ctx context.Context, s *archiveStream, dir agentapi.DataDirectory, writer *agentapi.DataWriter,
) (agentapi.ArchiveResult, error) {
	h := d.hold(dir.Name())
	if h == nil {
		return agentapi.ArchiveResult{}, errDataHeld
	}
	defer h.release()
	if _, err := os.Lstat(filepath.Join(d.root, dir.Name())); err == nil { // a failed import would remove it
		return agentapi.ArchiveResult{}, fmt.Errorf("%s exists already: try again", dir.Name())
	}
	if err := s.Send(agentapi.AcceptedFrame, nil); err != nil {
		return agentapi.ArchiveResult{}, err
	}
	return d.importArchive(ctx, s.input, dir, writer)
}

// importArchive creates a directory, which is complete and durable before it has its name. writer may be nil.
func (d *dataStore) importArchive(ctx context.Context, archive io.Reader, dir agentapi.DataDirectory, writer *agentapi.DataWriter,
) (agentapi.ArchiveResult, error) {
	if err := d.checkImport(dir, 0); err != nil {
		return agentapi.ArchiveResult{}, err
	}
	staged := stagingPrefix + d.agent.process + "." + dir.Name()
	summary, err := d.stage(ctx, archive, filepath.Join(d.root, staged), dir, writer)
	if err == nil {
		err = d.publishImport(staged, dir)
	}
	if err != nil {
		return agentapi.ArchiveResult{}, errors.Join(err, files.RemoveAll(filepath.Join(d.root, staged)), d.remove(dir))
	}
	d.reportImport(ctx, dir)
	owner := fmt.Sprintf("%.400s", summary.Owner) // the result must fit in a frame
	return agentapi.ArchiveResult{Imported: dir, Verified: summary.Verified, Owner: owner, Skipped: summary.Skipped}, nil
}

// reportImport has a new directory listed.
func (d *dataStore) reportImport(ctx context.Context, dir agentapi.DataDirectory) {
	defer d.lockNames()()
	if _, err := d.call(ctx, agentapi.DataRequest{Found: []agentapi.DataDirectory{dir}}); err != nil {
		d.reported.Store(nil) // the next heartbeat repeats it, and the client waits for that
	}
}

func (d *dataStore) stage(ctx context.Context, archive io.Reader, path string, dir agentapi.DataDirectory, writer *agentapi.DataWriter,
) (dataarchive.Summary, error) {
	target := dataarchive.Target{Dir: filepath.Join(path, dataFilesDir), Fits: d.fits}
	if err := files.MkdirAll(target.Dir, 0o700); err != nil {
		return dataarchive.Summary{}, err
	}
	staged, err := os.Open(path)
	if err != nil {
		return dataarchive.Summary{}, err
	}
	defer func() { _ = staged.Close() }()
	summary, err := dataarchive.Extract(ctx, archive, target)
	if err != nil {
		return summary, err
	}
	owner, _ := json.Marshal(dir) // cannot fail
	entries := map[string][]byte{dataOwnerFile: owner, dataImportedFile: nil}
	if summary.New {
		entries[dataNewFile] = nil
	}
	if writer != nil {
		entries[dataWriterFile], _ = json.Marshal(writer) // it was decoded from JSON
	}
	for name, content := range entries {
		if err := files.ReplacePath(filepath.Join(path, name), content, 0o600); err != nil {
			return summary, err
		}
	}
	if err := dataarchive.Sync(staged); err != nil {
		return summary, err
	}
	return summary, ctx.Err() // a client that has left would not learn the ID
}

// fits returns an error if more bytes would leave the disk too full for new units.
func (d *dataStore) fits(bytes int64) error {
	if uint64(bytes) < d.agent.disk.measure(d.root).bytes { // otherwise no eviction can help
		d.agent.cache.Evict(func() bool { return d.agent.disk.crowded(uint64(bytes)) })
	}

	s := d.agent.disk.measure(d.root)
	free := s.freeBytes
	s.freeBytes -= min(free, uint64(bytes))
	problem := s.shortage(d.agent.cfg.MinFreeBytes)
	if problem == "" && s.bytes > 0 && free < uint64(bytes) {
		problem = "its disk is full"
	}
	if problem != "" {
		return fmt.Errorf("the archive does not fit on the machine: with %d more bytes, %s", bytes, problem)
	}
	return nil
}

func (d *dataStore) publishImport(staged string, dir agentapi.DataDirectory) error {
	root, err := os.OpenRoot(d.root)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	if err := files.RenameIn(root, staged, dir.Name()); err != nil {
		return err
	}
	return files.SyncDir(root, ".")
}

// removeStaged removes the imports that an earlier process has left unfinished.
func (d *dataStore) removeStaged() error {
	entries, err := os.ReadDir(d.root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if rest, ok := strings.CutPrefix(e.Name(), stagingPrefix); ok && !strings.HasPrefix(rest, d.agent.process+".") {
			err = errors.Join(err, files.RemoveAll(filepath.Join(d.root, e.Name())))
		}
	}
	return err
}
