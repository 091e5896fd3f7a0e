package controlplane

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/keelson-dev/keelson/internal/plane"
	"github.com/keelson-dev/keelson/internal/plane/backup"
	"github.com/keelson-dev/keelson/internal/wording"
	"github.com/keelson-dev/keelson/store"
)

// BackupOptions adjust how a backup is written or read. The zero value works.
type BackupOptions struct {
	// Passphrase encrypts the backup; use a long, random one. Empty means no encryption, although a backup holds every Secret
	// and the key of the CA.
	Passphrase string

	// Progress is called with the number of bytes written or read so far, after each MiB and at the end. Nil means no reports.
	Progress func(bytes int64)
}

// BackupInfo describes a backup.
type BackupInfo struct {
	Time      time.Time // when it was taken; zero for a bare snapshot of the store, and from Recover
	Revision  int64     // the last write that it holds
	Keys      int64     // the number of stored keys, roughly the number of objects
	Encrypted bool
}

// BackupSchedule describes regular backups. The zero value means none.
type BackupSchedule struct {
	// Dir receives the files, named keelson-TIME-CLUSTER.backup. Put it on another disk than DataDir. Every member takes
	// backups; members may share the directory. Set either Dir or Storage.
	Dir string

	// Every is the time between backups, in whole seconds, also across restarts. Zero means 12 hours.
	Every time.Duration

	// Keep is how many backups are kept. Zero means 5. Those from before a restore, or of another cluster, are never deleted.
	// Older ones are deleted only once the new one is complete.
	//
	// An extra backup begins within a minute of a certificate's revocation or a step of a CA rotation. It replaces the previous such
	// backup, and does not count.
	Keep int

	// Passphrase encrypts the backups; see BackupOptions. A Storage other than BackupDir requires it, or Unencrypted.
	Passphrase string

	// Storage receives the backups instead of Dir. All members must use the same one, because only the leader takes scheduled backups.
	// A transfer fails after 10 minutes without progress.
	Storage BackupStorage

	// RestoreIfEmpty restores the newest backup when Run finds no cluster in DataDir, as on a new machine. Run fails if the storage
	// is unreachable, has no backup or holds backups of an unrelated cluster, or if the newest backup is corrupt. It is for a single
	// control plane: it excludes Config.Join and Config.Member, and no member can join. A member that lost its disk would start a second
	// cluster.
	//
	// A backup that is dated over a minute in the future is an error too. A restore that a crash has interrupted is repeated. If DataDir
	// holds a cluster, it starts even if the storage is unreachable, but not if the storage has a newer backup of a cluster that was
	// restored from this one.
	//
	// Run takes a last backup when it stops, for up to 20 seconds. That replaces the previous such backup, even one from before a restore,
	// and does not count towards Keep. A failure is logged.
	RestoreIfEmpty bool

	// FirstStart lets RestoreIfEmpty start a new cluster if the storage has no backup. Unset it afterwards, so that a mistyped bucket
	// or a missing mount does not result in an empty cluster.
	FirstStart bool

	// IgnoreNewerBackups lets RestoreIfEmpty start with the data in DataDir although the cluster has since run elsewhere. The writes that
	// were made there are missing. Unset it afterwards.
	IgnoreNewerBackups bool

	// Unencrypted lets a Storage work without a Passphrase, so whoever can read it has every Secret and the key of the CA.
	//
	// With a Passphrase, new backups are encrypted all the same, and Unencrypted only lets RestoreIfEmpty accept one that is not, which
	// anyone with access to the storage could have written. Unset it afterwards.
	Unencrypted bool
}

// Backup writes a consistent backup with every write that was acknowledged before the call. It holds all that [Restore] needs on a new
// machine, but no volume data. The control plane keeps serving meanwhile. A member needs quorum.
func (c *ControlPlane) Backup(ctx context.Context, w io.Writer, options BackupOptions) error {
	return coreOf(c).Backup(ctx, w, backup.Options(options))
}

// VerifyBackup reads a whole backup, as a restore would, and writes nothing. It needs as much memory as the cluster's store.
func VerifyBackup(ctx context.Context, r io.Reader, options BackupOptions) (BackupInfo, error) {
	info, err := backup.Verify(ctx, r, backup.Options(options))
	if err != nil {
		return BackupInfo{}, fmt.Errorf("keelson: verify: %w", wording.Of(ctx).Error(err))
	}
	return BackupInfo(info), nil
}

// Restore fills dataDir from a backup. Stop all control planes of the old cluster first, and afterwards start one with this DataDir.
// Its kubeconfigs, tokens, nodes and agents keep working. keys is its Config.Keys, usually nil, and need not be the old cluster's.
//
// dataDir must hold no control plane's state; other files stay. After an error, such as a truncated backup or a wrong passphrase, it is
// unchanged. A bare snapshot from store.Store.Snapshot is accepted too.
func Restore(ctx context.Context, r io.Reader, dataDir string, keys store.Keyring, options BackupOptions) (BackupInfo, error) {
	info, err := backup.Restore(ctx, r, dataDir, keys, backup.Options(options))
	if err != nil {
		return BackupInfo{}, fmt.Errorf("keelson: restore: %w", wording.Of(ctx).Error(err))
	}
	return BackupInfo(info), nil
}

// Recover turns the DataDir of a stopped control plane into that of a new cluster, with all of its data and no other member. Call it on
// a survivor when quorum is permanently lost, and on a copy of a DataDir before starting it. Stop all other control planes first, and
// afterwards start this one with the Config that it had. keys is its Config.Keys, usually nil.
//
// As after [Restore], kubeconfigs, tokens, nodes and agents keep working, and watches start over. Other control planes can join with
// empty directories, and the former members cannot connect. The result has the Revision and Keys that the directory held.
//
// Recover changes nothing if the control plane is running (store.ErrLocked), or if its store is corrupt or cannot be decrypted. If it is
// interrupted later, the control plane does not start until it has been called again.
func Recover(ctx context.Context, dataDir string, keys store.Keyring) (BackupInfo, error) {
	info, err := plane.Recover(ctx, dataDir, keys)
	if err != nil {
		return BackupInfo{}, fmt.Errorf("keelson: recover: %w", err)
	}
	return BackupInfo(info), nil
}
