package agent

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/files"
)

// machineFile in DataDir has the machine's ID. It is outside pki, so that the machine keeps its bindings when it enrolls again.
const machineFile = "machine-id"

// loadMachineID returns the machine's ID, and creates it the first time. A disk fault must not keep units from starting, so the result is
// then empty, and the control plane goes by the certificate.
func (a *Agent) loadMachineID() string {
	path := filepath.Join(a.cfg.DataDir, machineFile)
	data, err := os.ReadFile(path)
	id := strings.TrimSpace(string(data))
	if errors.Is(err, fs.ErrNotExist) || err == nil && id == "" {
		id = rand.Text()
		err = files.ReplacePath(path, []byte(id+"\n"), 0o600)
	}
	if err != nil {
		a.cfg.Logger.Warn("cannot read or create the machine's ID; if the agent enrolls again, its units are placed again", zap.Error(err))
		return ""
	}
	return id
}

// awaitAnnouncement holds back a unit that has never run on this machine, until the control plane knows the machine's ID. It may have been
// bound to another machine with the same certificate.
func (w *worker) awaitAnnouncement() {
	if w.agent.announced.isSet() {
		return
	}
	if _, err := os.Stat(w.dir); err != nil {
		select {
		case <-w.agent.announced.done:
		case <-w.wanted.Done():
		}
	}
}
