package command

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

func (p *Program) backupDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete NAME|CLUSTER...",
		Short: "Delete backups, or all those of a cluster",
		Long:  `Delete backups from the server's storage, by the names or the cluster IDs that "backup list" prints.`,
		Example: p.example(
			"$0 backup delete keelson-20260102T030405Z-5f0c2a9e41d7b368.backup",
			"$0 backup delete 5f0c2a9e41d7b368 --from /mnt/backups"),
		Args: arguments(1, math.MaxInt),
	}
	from := cmd.Flags().String("from", "", "directory or URL of the `storage`, which then needs no running server")
	askServer := p.remoteCommand(withConfirmation(cmd), func(ctx context.Context, r *remote, args []string) error {
		var list adminapi.BackupList[controlplane.StoredBackup]
		if err := r.call(ctx, http.MethodGet, adminapi.BackupsPath, nil, &list); err != nil {
			return err
		}
		return deleteBackups(ctx, cmd, list.Items, args, func(ctx context.Context, name string) error {
			return r.call(ctx, http.MethodDelete, adminapi.BackupsPath+"?name="+url.QueryEscape(name), nil, nil)
		})
	}).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("from") {
			return askServer(cmd, args)
		}
		storage, err := p.openStorage(cmd.Context(), *from)
		if err != nil {
			return err
		}
		all, err := controlplane.ListBackups(cmd.Context(), storage)
		if err != nil {
			return err
		}
		return deleteBackups(cmd.Context(), cmd, all, args, storage.Delete)
	}
	return cmd
}

// deleteBackups deletes nothing unless every argument selects a backup.
func deleteBackups(
	ctx context.Context, cmd *cobra.Command, all []controlplane.StoredBackup, args []string, remove func(context.Context, string) error,
) error {
	for _, arg := range args {
		if !slices.ContainsFunc(all, func(b controlplane.StoredBackup) bool { return b.Name == arg || b.Cluster == arg }) {
			return fmt.Errorf(`no backup has the name or the cluster ID %q: see "backup list"`, arg)
		}
	}
	var names []string
	for _, b := range all {
		if slices.Contains(args, b.Name) || slices.Contains(args, b.Cluster) {
			names = append(names, b.Name)
		}
	}
	if err := confirm(ctx, cmd, fmt.Sprintf("This deletes %d of %d backups: %s.", len(names), len(all), abbreviate(names))); err != nil {
		return err
	}
	for _, name := range names {
		if err := remove(ctx, name); err != nil {
			return err
		}
		fmt.Fprintln(cmd.OutOrStdout(), "deleted", name)
	}
	return nil
}
