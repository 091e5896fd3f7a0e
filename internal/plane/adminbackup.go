package plane

import (
	"errors"
	"io/fs"
	"net/http"
	"strconv"

	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/backup"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

// serveBackup sends a new backup.
func (c *Core) serveBackup(w http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	var request adminapi.BackupRequest
	if err := decodeStrictly(w, r, &request); err != nil {
		return nil, err
	}
	c.record(r, user, "began to download a backup", "encrypted", strconv.FormatBool(request.Passphrase != ""))
	body := &backupResponse{w: w}
	err := c.Backup(r.Context(), body, backup.Options{Passphrase: request.Passphrase})
	if err != nil && body.begun {
		c.log.Warn("the download of a backup has failed", zap.Error(err), logctx.Field(r.Context()))
		panic(http.ErrAbortHandler) // the client must not mistake a partial backup for a complete one
	}
	return nil, err
}

// backupResponse begins a response with its first byte, so that an earlier error is still sent as a Status.
type backupResponse struct {
	w     http.ResponseWriter
	begun bool
}

func (b *backupResponse) Write(p []byte) (int, error) {
	if !b.begun {
		b.begun = true
		b.w.Header().Set("Content-Type", "application/octet-stream")
		b.w.Header().Set("Cache-Control", "no-store")
	}
	return b.w.Write(p)
}

// serveStoredBackups lists the storage of Config.Backups, adds a backup to it, or deletes one.
func (c *Core) serveStoredBackups(_ http.ResponseWriter, r *http.Request, user authn.User) (any, error) {
	ctx := r.Context()
	schedule, err := c.backupSchedule(ctx)
	switch {
	case errors.Is(err, ErrNoBackupStorage):
		return nil, refusal(http.StatusConflict, metav1.StatusReasonConflict, "this control plane has no storage for backups")
	case err != nil:
		return nil, err
	case r.Method == http.MethodGet:
		state, err := schedule.Inspect(ctx)
		return adminapi.BackupList[backup.Stored]{Items: append([]backup.Stored{}, state.All...), Lineage: state.Lineage}, err
	case r.Method == http.MethodDelete:
		name := r.URL.Query().Get("name")
		if err := schedule.Delete(ctx, name); errors.Is(err, fs.ErrNotExist) {
			return nil, refusal(http.StatusNotFound, metav1.StatusReasonNotFound, err.Error())
		} else if err != nil {
			return nil, err
		}
		c.record(r, user, "deleted a backup", "backup", name)
		return success(), nil
	}
	saved, err := c.SaveBackup(ctx)
	if err == nil {
		c.record(r, user, "saved a backup", "backup", saved.Name)
	}
	return saved, err
}
