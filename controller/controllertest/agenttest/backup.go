package agenttest

import (
	"bytes"

	"github.com/keelson-dev/keelson/controlplane"
)

// Backup takes a backup. Calling restore replaces the control plane with one restored from the backup, while the agents keep running.
// Of several members, the first is restored, and the others join it with empty disks. A restore heals them all.
func (f *Fleet) Backup() (restore func()) {
	f.t.Helper()
	f.awaitFailover()
	var file bytes.Buffer
	f.must("take a backup", f.ControlPlane().Backup(f.t.Context(), &file, controlplane.BackupOptions{}))
	return func() {
		f.t.Helper()
		f.StopControlPlane()
		for _, m := range f.members {
			m.cut.open()
			m.dir = f.t.TempDir()
		}
		first, backup := f.members[0], bytes.NewReader(file.Bytes())
		_, err := controlplane.Restore(f.t.Context(), backup, first.dir, first.cfg.Keys, controlplane.BackupOptions{})
		f.must("restore the backup", err)
		f.found()
	}
}
