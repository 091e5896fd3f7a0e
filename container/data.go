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
	"strings"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/files"
)

// newDataVariable is in the environment of a container whose agent.Task has NewData.
const newDataVariable = "KEELSON_NEW_DATA"

// isLasting reports whether the mount's directory outlasts Task.Dir.
func (m Mount) isLasting() bool { return m.Data || m.Cache != "" }

// addLastingMounts adds the mounts that have Data or Cache. The container finds Task.Dir at unitAt.
func (r *run) addLastingMounts(ctx context.Context, config *runtimeapi.ContainerConfig, unitAt string) error {
	for _, m := range r.Mounts {
		if !m.isLasting() {
			continue
		}
		if err := r.addLastingMount(ctx, config, m, unitAt); err != nil {
			return fmt.Errorf("the mount at %s: %w", m.Path, err)
		}
	}
	return nil
}

func (r *run) addLastingMount(ctx context.Context, config *runtimeapi.ContainerConfig, m Mount, unitAt string) error {
	source, err := r.lastingSource(ctx, m, config.Linux.SecurityContext)
	if err != nil {
		return err
	}
	switch {
	case path.IsAbs(m.Path):
	case unitAt == r.workDir && !m.ReadOnly:
		if r.runsProcesses() { // the rest of the agent's DataDir is hidden
			config.Mounts = append(config.Mounts, &runtimeapi.Mount{HostPath: source, ContainerPath: source, Readonly: m.Cache != ""})
		}
		return r.linkData(source, m.Path)
	default:
		if _, err := r.unitDir(m.Path); err != nil {
			return err
		}
		m.Path = path.Join(unitAt, m.Path)
	}
	config.Mounts = append(config.Mounts, &runtimeapi.Mount{HostPath: source, ContainerPath: m.Path, Readonly: m.ReadOnly || m.Cache != ""})
	return nil
}

func (r *run) lastingSource(ctx context.Context, m Mount, user *runtimeapi.LinuxContainerSecurityContext) (string, error) {
	switch {
	case m.Cache != "":
		method, get := "Cache", r.cache
		if m.SharedCache {
			method, get = "SharedCache", r.sharedCache
		}
		return get(ctx, m.Cache, func(context.Context, string) error {
			return fmt.Errorf("the key %q is missing: call Task.%s for it in a wrapper of Runner.Prepare", m.Cache, method)
		})
	case r.dataDir == "":
		return "", errors.New("the unit has no lasting data: set Needs.Data.Keep")
	}
	return r.dataSource(m.Dir, user)
}

// linkData gives a process its data without a mount namespace. The removal of Task.Dir does not follow the link.
func (r *run) linkData(source, name string) error {
	parent, err := r.unitDir(filepath.Dir(filepath.Clean(name)))
	if err != nil {
		return err
	}
	link := filepath.Join(parent, filepath.Base(name))
	if err := os.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.Symlink(source, link)
}

// dataSource creates a directory in Task.DataDir that the container's user can write to, and returns its path. As in unitDir, no
// symbolic link may lead out of it.
func (r *run) dataSource(name string, user *runtimeapi.LinuxContainerSecurityContext) (string, error) {
	dir := r.dataDir
	for element := range strings.SplitSeq(filepath.Clean(name), string(filepath.Separator)) {
		dir = filepath.Join(dir, element)
		if info, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
			if err := files.MkdirAll(dir, 0o700); err != nil {
				return "", err
			}
		} else if err != nil || !info.IsDir() {
			return "", cmp.Or(err, fmt.Errorf("%s in the unit's data is a file or a symbolic link, want a directory", name))
		}
	}
	uid, gid := user.RunAsUser, int64(-1)
	if user.RunAsGroup != nil {
		gid = user.RunAsGroup.Value
	}
	switch {
	case uid != nil && os.Geteuid() == 0: // servers such as PostgreSQL reject a directory that is not their own
		return dir, os.Lchown(dir, int(uid.Value), int(gid))
	case r.can.Images: // its user is unknown, and only the agent can reach the parent
		if entries, err := os.ReadDir(dir); err == nil && len(entries) == 0 { // otherwise the container has chosen the mode
			_ = os.Chmod(dir, 0o777) // it fails if the container has made the directory its own
		}
	}
	return dir, nil
}
