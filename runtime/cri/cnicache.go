package cri

import (
	"os"
	"path/filepath"
	"strings"
)

// cniResults is where libcni, and so containerd and CRI-O, keeps the result of each attachment, as NETWORK-SANDBOX-INTERFACE.
const cniResults = "/var/lib/cni/results"

// removeEmptyResults deletes a sandbox's empty files in dir, and reports whether there were any. libcni does not sync them, so a
// power cut can leave them empty, and older versions then fail every attempt to tear the sandbox's network down.
func removeEmptyResults(dir, sandbox string) (removed bool) {
	entries, _ := os.ReadDir(dir) // the runtime may not use CNI
	for _, entry := range entries {
		if !strings.Contains(entry.Name(), "-"+sandbox+"-") {
			continue
		}
		if info, err := entry.Info(); err == nil && info.Size() == 0 && os.Remove(filepath.Join(dir, entry.Name())) == nil {
			removed = true
		}
	}
	return removed
}
