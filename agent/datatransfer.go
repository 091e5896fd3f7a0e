package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// transfer gives the unit the directory of a previous owner, once nothing uses it. It returns fs.ErrNotExist if the directory has vanished.
func (d *unitData) transfer(t *agentapi.DataTransfer) error {
	d.recorded = false
	for _, from := range t.From {
		d.store.awaitEarlierUsers(d, from)
	}
	defer d.lockUnheld(t.From)()
	if d.wanted.Err() != nil {
		return interruptionOf(context.Cause(d.wanted))
	}
	for _, from := range t.From {
		path := filepath.Join(d.store.root, from.Name())
		content, err := filesIn(path)
		if errors.Is(err, fs.ErrNotExist) || !content.mayBecome(d.directory.Generation) {
			continue
		}
		if content.surrenderedTo != 0 {
			if err := content.rename(dataFilesDir); err != nil {
				return err
			}
		}
		if _, err := os.Lstat(filepath.Join(path, dataClaimedFile)); !errors.Is(err, fs.ErrNotExist) && !t.Requested {
			d.log.Warn("starting with new data, because a claimed unit has used the set's", zap.String("id", from.Name()))
			d.declined = true
			return d.create()
		}
		d.log.Info("taking over lasting data", zap.String("from", from.Name()), zap.String("id", d.directory.Name()))
		return d.store.rename(from.Name(), d.directory)
	}
	return fs.ErrNotExist
}

// lockUnheld calls lockNames once none of the directories is held, or the unit is no longer wanted.
func (d *unitData) lockUnheld(dirs []agentapi.DataDirectory) (unlock func()) {
	for {
		unlock = d.store.lockNames()
		var h *dataHold
		for _, dir := range dirs {
			h = cmp.Or(h, d.store.holdOn(dir.Name()))
		}
		if h == nil || d.wanted.Err() != nil {
			return unlock
		}
		unlock()
		d.reportHold(nil)
		d.awaitHold(h)
	}
}

// noteClaim keeps a tenant's data from the next unit of a perAgent set, even if a restore makes the control plane forget the claim.
func (d *unitData) noteClaim(unit kind.Instance) {
	if d.root == "" || unit.GetLabels()[ClaimLabel] == "" || !isPerAgent(unit) {
		return
	}
	path := filepath.Join(d.root, dataClaimedFile)
	if _, err := os.Lstat(path); err == nil {
		return
	}
	if err := files.ReplacePath(path, nil, 0o600); err != nil && !errors.Is(err, fs.ErrNotExist) { // open repeats it then
		d.log.Warn("cannot mark the unit's lasting data as claimed", zap.Error(err))
	}
}

// lockNames keeps a report from naming a directory that is renamed before the report arrives.
func (d *dataStore) lockNames() (unlock func()) {
	d.naming <- struct{}{}
	return func() { <-d.naming }
}

// rename changes the owner of the directory at a path below the root. After a crash, identify finds it under one of the two names.
func (d *dataStore) rename(from string, to agentapi.DataDirectory) error {
	root, err := os.OpenRoot(d.root)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	before, _ := d.identify(from) // completes an interrupted rename

	// A new generation of the same owner needs no space, so that a unit returns to a full disk after a canceled move.
	if err := d.writeOwner(filepath.Join(from, dataHeirFile), to); err != nil && before.Owner != to.Owner {
		return err
	}
	if err := removeDurably(filepath.Join(d.root, from), dataClaimedFile); err != nil {
		return err
	}
	for _, left := range []string{dataOwnerFile, dataNewFile, ""} { // left by an interrupted creation
		_ = root.Remove(filepath.Join(to.Name(), left)) // Rename fails if anything remains
	}
	if err := files.RenameIn(root, from, to.Name()); err != nil {
		return err
	}
	if err := files.SyncDir(root, "."); err != nil {
		return err
	}
	d.identify(to.Name())
	return nil
}

// writeOwner replaces the file at a path below the root.
func (d *dataStore) writeOwner(path string, dir agentapi.DataDirectory) error {
	text, _ := json.Marshal(dir) // cannot fail
	return d.agent.disk.Write(func() error { return files.ReplacePath(filepath.Join(d.root, path), text, 0o600) })
}

func readOwner(path string) (dir agentapi.DataDirectory, ok bool) {
	text, err := os.ReadFile(path)
	ok = err == nil && json.Unmarshal(text, &dir) == nil && dir.Valid()
	return dir, ok
}

// identify returns the directory at a path below the root, and completes an interrupted rename. It reports false for a directory that is
// not the agent's, such as lost+found.
func (d *dataStore) identify(name string) (agentapi.DataDirectory, bool) {
	owner, heir := filepath.Join(d.root, name, dataOwnerFile), filepath.Join(d.root, name, dataHeirFile)
	name = filepath.Base(name)
	dir, ok := readOwner(owner)
	if ok && dir.Name() == name {
		return dir, true
	}
	if next, ok := readOwner(heir); ok && next.Name() == name {
		_ = os.Rename(heir, owner) // the next call repeats it
		return next, true
	}

	// After a rename on a full disk, only the name has the generation.
	generation, _ := strconv.ParseInt(strings.TrimPrefix(name, dir.Owner.ID()+"-"), 10, 64) // another name does not match below
	later := agentapi.DataDirectory{Owner: dir.Owner, Generation: generation}
	if ok && generation > dir.Generation && later.Name() == name {
		return later, true
	}
	return agentapi.DataDirectory{}, false
}
