package proctree

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/files"
)

const cgroupPrefix = "keelson-"

// record is what a later agent needs to find a tree's processes. Its file is named after the ID. It is not synced, because a power cut
// ends the processes too. It is overwritten in place, which also works on a full disk, so stale bytes may follow the JSON value.
type record struct {
	ID     string        `json:"id"`
	Unit   Unit          `json:"unit"`
	Grace  time.Duration `json:"grace"` // after a crash
	Owner  owner         `json:"owner"`
	Inode  uint64        `json:"inode"` // of the file, to recognize a copy
	Cgroup cgroup        `json:"cgroup,omitempty"`
	Since  uint64        `json:"since"` // no process of the tree has started earlier

	Leaders []leader   `json:"leaders,omitempty"` // of the running commands
	Known   []identity `json:"known,omitempty"`   // the oldest process of each session
}

// leader is the first process of a command.
type leader struct {
	identity
	Forks uint64 `json:"forks,omitempty"` // the result of forkCount before it started
}

// create writes the record's file for the first time.
func (r *record) create(path string) error {
	if err := files.MkdirAllUnsynced(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err == nil {
		r.Inode = inode(info)
		err = json.NewEncoder(f).Encode(r)
	}
	if err != nil {
		_ = os.Remove(path)
	}
	return err
}

// update is best effort: the first version is enough to find the cgroup and the mark.
func (r *record) update(path string) {
	if f, err := os.OpenFile(path, os.O_WRONLY, 0); err == nil {
		_ = json.NewEncoder(f).Encode(r)
		_ = f.Close()
	}
}

// loadRecord reports false unless the file describes processes that self has to stop.
func loadRecord(path string, self owner) (r record, ok bool) {
	f, err := os.Open(path)
	if err != nil {
		return r, false
	}
	defer f.Close()
	info, err := f.Stat()
	unreadable := err != nil || json.NewDecoder(f).Decode(&r) != nil
	if unreadable || r.ID != filepath.Base(path) || r.Owner.Space != self.Space {
		return r, false
	}
	if !strings.HasSuffix(string(r.Cgroup), "/"+cgroupPrefix+r.ID) {
		r.Cgroup = ""
	}
	// The original can have a living owner too: one that has replaced its binary, or has joined again.
	copied := inode(info) != r.Inode
	return r, !copied || !process{identity: r.Owner.identity}.alive()
}
