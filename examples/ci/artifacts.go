package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/controlplane"
)

const maxArtifacts, maxArtifactBytes = 100, 64 << 20 // for each team, and for each file

// artifacts lets running jobs share files within their team. The files are on one server, and in no backup.
type artifacts struct {
	self *controlplane.Self
	dir  string
}

// listen serves plain HTTP until ctx is canceled, if there is an address. An untrusted network needs a TLS proxy in front of it.
func (a artifacts) listen(ctx context.Context, address string) error {
	if address == "" {
		return nil
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: a, ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 10 * time.Minute}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	go func() { _ = server.Serve(listener) }()
	return nil
}

func (a artifacts) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	job, err := a.self.AuthenticateUnit(r, "artifacts")
	switch parent, name := filepath.Split(r.URL.Path); {
	case errors.Is(err, authn.ErrInvalid):
		http.Error(w, err.Error(), http.StatusUnauthorized)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	case parent != "/" || len(validation.IsConfigMapKey(name)) > 0:
		http.Error(w, "want /NAME, with letters, digits, '-', '_' and '.'", http.StatusBadRequest)
	case r.Method == http.MethodGet:
		r.URL.Path = "/artifact" // ServeFile would redirect /index.html
		http.ServeFile(w, r, filepath.Join(a.dir, job.GetNamespace(), name))
	case r.Method == http.MethodPut:
		stillBound := func() error { // or a slow upload could overwrite that of the job's next attempt
			_, err := a.self.AuthenticateUnit(r, "artifacts")
			return err
		}
		content := http.MaxBytesReader(w, r.Body, maxArtifactBytes)
		if err := store(filepath.Join(a.dir, job.GetNamespace()), name, content, stillBound); err != nil {
			http.Error(w, err.Error(), http.StatusInsufficientStorage)
		}
	case r.Method == http.MethodDelete:
		if os.Remove(filepath.Join(a.dir, job.GetNamespace(), name)) != nil {
			http.NotFound(w, r)
		}
	default:
		http.Error(w, "want GET, PUT or DELETE", http.StatusMethodNotAllowed)
	}
}

// store replaces a file once all of it has arrived and confirm has succeeded. Uploads in progress count against maxArtifacts.
func store(dir, name string, content io.Reader, confirm func() error) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	upload, err := os.CreateTemp(dir, "~")
	if err != nil {
		return err
	}
	defer func() { _, _ = upload.Close(), os.Remove(upload.Name()) }()
	isReplaced := func(file os.DirEntry) bool { return file.Name() == name }
	if files, err := os.ReadDir(dir); err != nil || len(slices.DeleteFunc(files, isReplaced)) > maxArtifacts {
		return cmp.Or(err, errors.New("the team has too many artifacts: delete one"))
	}
	if _, err := io.Copy(upload, content); err != nil {
		return err
	}
	if err := errors.Join(upload.Sync(), confirm()); err != nil {
		return err
	}
	return os.Rename(upload.Name(), filepath.Join(dir, name))
}
