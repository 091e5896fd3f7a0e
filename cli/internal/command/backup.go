package command

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/wording"
)

func (p *Program) backupCommand() *cobra.Command {
	cmd := group("backup", "Save, list, verify and restore backups", p.backupSave(), p.backupList(), p.backupVerify(), p.backupRestore())
	cmdline.LaterCommands(cmd, p.backupDelete())
	return cmd
}

func (p *Program) backupSave() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "save [FILE]",
		Short: "Take a backup now",
		Long: `Take a backup now, into a file on this machine, or to standard output for "-".
Without FILE, the server adds it to its scheduled backups, with its own passphrase.
A backup holds every Secret and the key of the CA, so this takes the role cluster-admin.`,
		Example: p.example("$0 backup save", "$0 backup save before-upgrade.backup --passphrase-file ./passphrase"),
		Args:    arguments(0, 1),
	}
	var passphrase string
	p.passphraseFlag(cmd.Flags(), "passphrase-file", &passphrase)
	return p.remoteCommand(withOutput(withConfirmation(withTimeout(cmd, 0))), func(ctx context.Context, r *remote, args []string) error {
		if len(args) == 1 {
			return r.downloadBackup(ctx, args[0], passphrase)
		}
		if cmd.Flags().Changed("passphrase-file") {
			return usagef("--passphrase-file needs a FILE: the server encrypts its own backups with its own passphrase")
		}
		var saved controlplane.StoredBackup
		if err := r.call(ctx, http.MethodPost, adminapi.BackupsPath, nil, &saved); apierrors.IsConflict(err) {
			return fmt.Errorf("%w: name a FILE, or start the server with --backup-dir or --backup-url", err)
		} else if err != nil {
			return err
		}
		return printResult(cmd, saved, func(w io.Writer) { fmt.Fprintf(w, "saved %s (%s)\n", saved.Name, formatBytes(saved.Bytes)) })
	})
}

func (r *remote) downloadBackup(ctx context.Context, path, passphrase string) error {
	out := r.cmd.OutOrStdout()
	switch info, err := os.Stat(path); {
	case path == "" || strings.Contains(path, "://"):
		return usagef("%q: want the name of a file; to keep backups at a URL, start the server with --backup-url", path)
	case path == "-" && (flagValue(r.cmd, "output") != "" || terminalOf(out) >= 0):
		return usagef(`with "-", standard output has the backup: redirect it, and omit --output`)
	case path != "-" && err == nil && !info.Mode().IsRegular():
		return usagef(`%s is not a regular file: want the name of one, or "-" for standard output`, path)
	case path != "-" && err == nil && info.Size() > 0: // an empty file, as from mktemp, has nothing to lose
		if err := r.confirm(ctx, path+" exists, and will be replaced."); err != nil {
			return err
		}
	}
	saved := struct {
		Name  string `json:"name"`
		Bytes int64  `json:"bytes"`
	}{Name: path}
	download := func(to io.Writer) error {
		body, err := r.open(ctx, http.MethodPost, adminapi.BackupPath, adminapi.BackupRequest{Passphrase: passphrase})
		if err != nil {
			return err
		}
		defer body.Close()
		if passphrase == "" {
			r.note("this backup is not encrypted, and holds every Secret and the key of the CA: see --passphrase-file")
		}
		if saved.Bytes, err = io.Copy(&countingWriter{w: to, report: progress(r.cmd, "saving", body)}, body); err != nil {
			return fmt.Errorf("the backup is incomplete: %w", err)
		}
		return nil
	}
	if path == "-" {
		return download(out)
	}
	if err := files.UpdatePathFrom(path, download); err != nil {
		return err
	}
	return printResult(r.cmd, saved, func(w io.Writer) { fmt.Fprintf(w, "saved %s (%s)\n", path, formatBytes(saved.Bytes)) })
}

type countingWriter struct {
	w      io.Writer
	report func(bytes int64)
	bytes  int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.bytes += int64(n)
	c.report(c.bytes)
	return n, err
}

func (p *Program) backupList() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list [DIRECTORY|URL]",
		Short:   "List the server's scheduled backups, or those in a storage",
		Long:    "List the server's scheduled backups, the oldest first. A directory or URL is read directly, and needs no running server.",
		Example: p.example("$0 backup list", "$0 backup list /mnt/backups"),
		Args:    arguments(0, 1),
	}
	var list adminapi.BackupList[controlplane.StoredBackup]
	show := func() error {
		return printResult(cmd, list, func(w io.Writer) {
			fmt.Fprintln(w, "NAME\tTAKEN\tSIZE\tCLUSTER")
			for _, b := range list.Items {
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", b.Name, relative(b.Time), formatBytes(b.Bytes), describeCluster(b.Cluster, list.Lineage))
			}
		})
	}
	askServer := p.quick(withOutput(cmd), func(ctx context.Context, r *remote, _ []string) error {
		if err := r.call(ctx, http.MethodGet, adminapi.BackupsPath, nil, &list); err != nil {
			return err
		}
		return show()
	}).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return askServer(cmd, args)
		}
		ctx := cmd.Context()
		if timeout, _ := cmd.Flags().GetDuration("timeout"); timeout > 0 { // the flag exists
			var cancel func()
			ctx, cancel = context.WithTimeout(ctx, timeout)
			defer cancel()
		}
		if _, err := os.Stat(args[0]); err != nil && !strings.Contains(args[0], "://") {
			return err // a storage treats a missing directory as an empty one
		}
		storage, err := p.openStorage(ctx, args[0])
		if err == nil {
			list.Items, err = controlplane.ListBackups(ctx, storage)
		}
		if err != nil {
			return err
		}
		return show()
	}
	return cmd
}

// describeCluster adds to a cluster's ID how it is related to the server's, if that is known.
func describeCluster(id string, lineage []string) string {
	switch {
	case len(lineage) == 0:
		return id
	case id == lineage[len(lineage)-1]:
		return id + " (this one)"
	case slices.Contains(lineage, id):
		return id + " (before a restore)"
	}
	return id + " (another)"
}

// backupInfo has the fields of controlplane.BackupInfo.
type backupInfo struct {
	Time      time.Time `json:"time,omitzero"`
	Revision  int64     `json:"revision"`
	Keys      int64     `json:"keys"`
	Encrypted bool      `json:"encrypted"`
}

func (p *Program) backupVerify() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "verify FILE|URL",
		Short:   "Read a whole backup as a restore would, and write nothing",
		Example: p.example("$0 backup verify before-upgrade.backup --passphrase-file ./passphrase"),
		Args:    arguments(1, 1),
	}
	var options controlplane.BackupOptions
	p.passphraseFlag(cmd.Flags(), "passphrase-file", &options.Passphrase)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		backup, err := p.openBackup(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		defer backup.Close()
		options.Progress = progress(cmd, "verifying", backup)
		info, err := controlplane.VerifyBackup(wording.WithFlags(cmd.Context()), backup, options)
		if err != nil {
			return err
		}
		return printResult(cmd, backupInfo(info), func(w io.Writer) {
			taken := "unknown"
			if !info.Time.IsZero() {
				taken = info.Time.UTC().Format(time.RFC3339)
			}
			fmt.Fprintln(w, "The backup is intact.")
			fmt.Fprintf(w, "Taken:\t%s\nRevision:\t%d\nKeys:\t%d\nEncrypted:\t%t\n", taken, info.Revision, info.Keys, info.Encrypted)
		})
	}
	return withOutput(cmd)
}

func (p *Program) backupRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE|URL",
		Short: "Fill an empty data directory from a backup",
		Long: `Fill an empty data directory from a backup. Stop all control planes of the old cluster first, and afterwards start one server
with this directory. After an error, the directory is as it was.`,
		Example: p.example("$0 backup restore before-upgrade.backup --data-dir ./new --passphrase-file ./passphrase"),
		Args:    arguments(1, 1),
	}
	var passphrase string
	p.passphraseFlag(cmd.Flags(), "passphrase-file", &passphrase)
	return p.localCommand(withOutput(cmd), func(ctx context.Context, _ string, args []string) error {
		info, err := p.restoreBackup(ctx, cmd, args[0], passphrase)
		if err != nil {
			return err
		}
		return printResult(cmd, backupInfo(info), func(w io.Writer) {
			fmt.Fprintf(w, "restored %d keys, up to revision %d; now start the server with this data directory\n", info.Keys, info.Revision)
		})
	})
}

func formatBytes(n int64) string { return adminapi.FormatBytes(n) }
