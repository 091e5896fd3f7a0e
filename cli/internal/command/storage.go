package command

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/wording"
)

func (p *Program) knownSchemes() string {
	return "this binary knows the schemes " + strings.Join(append([]string{"file"}, slices.Sorted(maps.Keys(p.BackupStorages))...), ", ")
}

// openStorage opens a directory, or the storage at a URL.
func (p *Program) openStorage(ctx context.Context, location string) (controlplane.BackupStorage, error) {
	scheme, rest, isURL := strings.Cut(location, "://")
	switch open := p.BackupStorages[scheme]; {
	case !isURL:
		return controlplane.BackupDir(location), nil
	case open != nil:
		return open(ctx, location)
	case scheme == "file":
		return controlplane.BackupDir(rest), nil
	}
	return nil, fmt.Errorf("unknown scheme %q: %s", scheme, p.knownSchemes())
}

// openBackup opens a file, or the backup whose name is the last element of a URL's path.
func (p *Program) openBackup(ctx context.Context, location string) (io.ReadCloser, error) {
	if !strings.Contains(location, "://") {
		return os.Open(location)
	}
	u, err := url.Parse(location)
	if err != nil {
		return nil, err
	}
	dir, name := path.Split(u.Path)
	if name == "" {
		return nil, fmt.Errorf("%s names no backup: add a name from \"backup list\" to its path", u.Redacted())
	}
	u.Path = strings.TrimSuffix(dir, "/")
	storage, err := p.openStorage(ctx, u.String())
	if err != nil {
		return nil, err
	}
	return storage.Open(ctx, name)
}

// restoreBackup fills the data directory from a backup.
func (p *Program) restoreBackup(ctx context.Context, cmd *cobra.Command, location, passphrase string) (controlplane.BackupInfo, error) {
	backup, err := p.openBackup(ctx, location)
	if err != nil {
		return controlplane.BackupInfo{}, err
	}
	defer backup.Close()
	options := controlplane.BackupOptions{Passphrase: passphrase, Progress: progress(cmd, "restoring", backup)}
	return controlplane.Restore(wording.WithFlags(ctx), backup, p.Config.DataDir, p.Config.Keys, options)
}

// progress returns a function that prints, at most once a second, how much of source has been read.
func progress(cmd *cobra.Command, activity string, source io.Reader) func(bytes int64) {
	total := ""
	if file, ok := source.(*os.File); ok {
		if info, err := file.Stat(); err == nil && info.Size() > 0 {
			total = fmt.Sprint(" of ", info.Size()>>10)
		}
	}
	printed := time.Now()
	return func(done int64) {
		if time.Since(printed) >= time.Second {
			printed = time.Now()
			fmt.Fprintf(cmd.ErrOrStderr(), "%s: %d%s KiB\n", activity, done>>10, total)
		}
	}
}
