package kubelet

import (
	"io/fs"
	"net/http"
	"os"
)

// serveNodeLogs serves /logs/: the machine's /var/log with the standard layout, and otherwise only the logs of the node's
// pods. Symbolic links that lead out of the directory are not followed, since pods may be able to write there.
func (k *Kubelet) serveNodeLogs(w http.ResponseWriter, r *http.Request) {
	if r.URL.Query().Has("query") {
		http.Error(w, "log queries are not supported: name a file, as in /logs/syslog", http.StatusNotImplemented)
		return
	}
	dir := k.config.PodLogsDir
	if k.config.StandardLayout {
		dir = "/var/log"
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		http.Error(w, "the node has no logs", http.StatusNotFound)
		return
	}
	defer root.Close()
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Security-Policy", "sandbox") // a log may look like HTML
	http.StripPrefix("/logs", http.FileServerFS(regularFiles{root})).ServeHTTP(w, r)
}

// regularFiles hides what is neither a file nor a directory: opening a named pipe would block.
type regularFiles struct{ root *os.Root }

// Open implements fs.FS.
func (f regularFiles) Open(name string) (fs.File, error) {
	if info, err := f.root.Stat(name); err != nil || (!info.IsDir() && !info.Mode().IsRegular()) {
		return nil, fs.ErrNotExist
	}
	return f.root.FS().Open(name)
}
