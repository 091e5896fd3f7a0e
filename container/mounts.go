package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/files"
)

// addMounts adds Spec.Mounts and the working directory.
func (r *run) addMounts(ctx context.Context, config *runtimeapi.ContainerConfig) error {
	mounts := slices.Clone(r.Mounts)
	config.WorkingDir = r.Spec.Dir
	if r.Spec.Dir == "" && r.Image == "" {
		config.WorkingDir = "."
	}
	at := r.workDir // where the container finds it
	if relative := config.WorkingDir; relative != "" && !path.IsAbs(relative) {
		if _, err := r.unitDir(relative); err != nil {
			return err
		}
		if !r.usesMachinePaths(config) {
			at = unitPath
		}
		mounts, config.WorkingDir = append(mounts, Mount{Path: at}), path.Join(at, relative)
	}
	for _, m := range slices.DeleteFunc(mounts, Mount.isLasting) {
		var err error
		source := m.HostPath
		if source == "" {
			source, err = r.unitDir(cmp.Or(m.Dir, "."))
		} else {
			_, err = os.Stat(source) // containerd would create a directory
		}
		if err != nil {
			return fmt.Errorf("the mount at %s: %w", m.Path, err)
		}
		config.Mounts = append(config.Mounts, &runtimeapi.Mount{HostPath: source, ContainerPath: m.Path, Readonly: m.ReadOnly})
	}
	return r.addLastingMounts(ctx, config, at)
}

// usesMachinePaths reports whether the container finds the unit's directories at their paths on the machine. A process then needs no mount
// namespace, but another user cannot reach them.
func (r *run) usesMachinePaths(config *runtimeapi.ContainerConfig) bool {
	uid := config.Linux.SecurityContext.RunAsUser
	return !r.can.Images && (uid == nil || uid.Value == int64(os.Geteuid()))
}

// unitDir creates a directory in Task.Dir, and returns its path. An earlier container may have left a symbolic link on the way, which the
// runtime would follow out of it.
func (r *run) unitDir(name string) (string, error) {
	const everyone = 0o777 // the image's user is not known, and only the agent can reach the parent
	dir := r.workDir
	for _, element := range append([]string{"."}, strings.Split(filepath.Clean(name), string(filepath.Separator))...) {
		dir = filepath.Join(dir, element)
		info, err := os.Lstat(dir)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			err = cmp.Or(files.MkdirAllUnsynced(dir, 0o700), os.Chmod(dir, everyone))
		case err != nil:
		case !info.IsDir():
			err = fmt.Errorf("%s in the unit's directory is a file or a symbolic link, want a directory", name)
		case element == "." && (r.can.Images || r.User != ""):
			_ = os.Chmod(dir, everyone) // it fails if an earlier container has made the directory its own
		}
		if err != nil {
			return "", err
		}
	}
	return dir, nil
}
