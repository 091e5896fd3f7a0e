package process

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/keelson-dev/keelson/internal/files"
)

// withHidden adds a read-only mount of the directory cover over the directory hidden. cover gets nothing but the mount points of the
// container's mounts in hidden. It is an ordinary mount, so the supervisors of earlier releases make it too.
func withHidden(mounts []mount, hidden, cover string) ([]mount, error) {
	resolved, err := filepath.EvalSymlinks(hidden)
	if err != nil || resolved == "/" { // there is nothing to hide, or nothing would be left
		return mounts, nil
	}
	// Such a mount hides the directory already, or asks for it by name.
	covers := func(m mount) bool {
		_, above := below(m.At, hidden)
		_, aboveResolved := below(m.At, resolved)
		return above || aboveResolved
	}
	if slices.ContainsFunc(mounts, covers) {
		return mounts, nil
	}

	err = files.MkdirAllUnsynced(cover, 0o755)
	at := hidden
	for _, m := range mounts {
		name, inside := below(hidden, m.At)
		if other, ok := below(resolved, m.At); ok && !inside {
			name, inside = other, true
			if strings.Count(resolved, "/") < strings.Count(hidden, "/") { // mounts are made in the order of their depth
				at = resolved
			}
		}
		if inside && err == nil {
			err = createMountPoint(m.From, filepath.Join(cover, name))
		}
	}
	if err != nil {
		return nil, status.Errorf(codes.Internal, "hide %s: %v", hidden, err)
	}
	return append(mounts, mount{From: cover, At: at, Readonly: true}), nil
}

// below returns path relative to dir, and whether it is dir or in it.
func below(dir, path string) (string, bool) {
	name, err := filepath.Rel(dir, path)
	return name, err == nil && filepath.IsLocal(name)
}

// createMountPoint creates an empty file or directory, like source. A source that is missing becomes a directory.
func createMountPoint(source, path string) error {
	if info, err := os.Stat(source); err != nil || info.IsDir() {
		return files.MkdirAllUnsynced(path, 0o755)
	}
	if err := files.MkdirAllUnsynced(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if _, err := os.Lstat(path); err == nil { // replacing it would detach the mount of another container
		return nil
	}
	return writeFile(path, nil)
}
