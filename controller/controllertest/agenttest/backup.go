package agenttest

import (
	"bytes"

	"github.com/keelson-dev/keelson/controlplane"
)

// Backup takes a backup. Calling restore replaces the control plane with one restored from the backup, while the agents keep running.
func (f *Fleet) Backup() (restore func()) {
	f.t.Helper()
	var file bytes.Buffer
	f.must("take a backup", f.ControlPlane().Backup(f.t.Context(), &file, controlplane.BackupOptions{}))
	return func() {
		f.t.Helper()
		f.StopControlPlane()
		f.cfg.DataDir = f.t.TempDir()
		_, err := controlplane.Restore(f.t.Context(), bytes.NewReader(file.Bytes()), f.cfg.DataDir, f.cfg.Keys, controlplane.BackupOptions{})
		f.must("restore the backup", err)
		f.RestartControlPlane()
	}
}
