package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/keelson-dev/keelson"
)

// restore fills the data directory from a backup, and prints its progress each second.
func restore(ctx context.Context, o options) error {
	f, err := os.Open(o.restore)
	if err != nil {
		return err
	}
	defer f.Close()
	stat, err := f.Stat()
	if err != nil {
		return err
	}
	printed := time.Now()
	info, err := keelson.Restore(ctx, f, o.dataDir, nil, keelson.BackupOptions{Passphrase: o.passphrase, Progress: func(done int64) {
		if time.Since(printed) >= time.Second {
			printed = time.Now()
			fmt.Printf("restoring: %d of %d KiB\n", done>>10, stat.Size()>>10)
		}
	}})
	if err != nil {
		return err
	}
	fmt.Printf("restored %d keys, up to revision %d; omit --restore at the next start\n", info.Keys, info.Revision)
	return nil
}

// recoverDataDir does not start the cluster: a --recover that was left in a service's flags would drop all other members at each restart.
func recoverDataDir(ctx context.Context, dir string) error {
	info, err := keelson.Recover(ctx, dir, nil)
	if err != nil {
		return err
	}
	fmt.Printf("recovered %d keys, up to revision %d; now start without --recover, and add the other control planes\n", info.Keys, info.Revision)
	return nil
}
