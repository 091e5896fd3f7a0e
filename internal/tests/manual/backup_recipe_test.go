package manual_test

import (
	"context"
	"errors"
	"os"

	"github.com/keelson-dev/keelson"
)

func backup(ctx context.Context, cluster *keelson.Cluster, path, passphrase string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	err = cluster.Backup(ctx, f, keelson.BackupOptions{Passphrase: passphrase})
	return errors.Join(err, f.Sync(), f.Close())
}

func restore(ctx context.Context, path, dataDir, passphrase string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = keelson.Restore(ctx, f, dataDir, nil, keelson.BackupOptions{Passphrase: passphrase})
	return err
}
