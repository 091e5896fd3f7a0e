package backuptest_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"sync"
	"testing"

	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/controlplane/backuptest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// memory is a storage with one flaw, or with none if that is empty.
type memory struct {
	flaw  string
	mu    sync.Mutex
	files map[string][]byte
	next  bytes.Buffer
}

func (m *memory) set(name string, data []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	old, exists := m.files[name]
	switch {
	case m.flaw == "never replaces" && exists:
	case m.flaw == "does not truncate" && len(old) > len(data):
		copy(old, data)
	case m.flaw == "skips empty files" && len(data) == 0:
	default:
		m.files[name] = data
	}
}

func (m *memory) Put(ctx context.Context, name string, content io.Reader) error {
	buffer := new(bytes.Buffer)
	switch m.flaw {
	case "lists a file early":
		m.set(name, nil)
	case "hides the old file meanwhile":
		m.mu.Lock()
		old, exists := m.files[name]
		delete(m.files, name)
		m.mu.Unlock()
		defer func() {
			if _, err := m.Open(context.WithoutCancel(ctx), name); exists && err != nil {
				m.set(name, old)
			}
		}()
	case "shares a buffer":
		buffer = &m.next
		buffer.Reset()
	case "cuts off large files":
		content = io.LimitReader(content, 16<<20)
	case "ignores the context":
		ctx = context.WithoutCancel(ctx)
	}

	_, err := io.Copy(struct{ io.Writer }{buffer}, content)
	if m.flaw == "accepts ErrUnexpectedEOF" && errors.Is(err, io.ErrUnexpectedEOF) {
		err = nil
	}
	if err = errors.Join(err, ctx.Err()); err == nil || m.flaw == "keeps a failed upload" {
		m.set(name, bytes.Clone(buffer.Bytes()))
	}
	return err
}

func (m *memory) Open(_ context.Context, name string) (io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	data, exists := m.files[name]
	switch {
	case exists:
		return io.NopCloser(bytes.NewReader(data)), nil
	case m.flaw == "has its own error for a missing file":
		return nil, errors.New("no such key")
	}
	return nil, fs.ErrNotExist
}

func (m *memory) List(context.Context) (map[string]int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	sizes := map[string]int64{}
	for name, data := range m.files {
		if sizes[name] = int64(len(data)); m.flaw == "lists no sizes" {
			sizes[name] = 0
		}
	}
	return sizes, nil
}

func (m *memory) Delete(_ context.Context, name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch _, exists := m.files[name]; {
	case m.flaw == "cannot delete a missing file" && !exists:
		return fs.ErrNotExist
	case m.flaw == "deletes everything":
		clear(m.files)
	case m.flaw != "deletes nothing":
		delete(m.files, name)
	}
	return nil
}

func suite(flaw string) func(*testing.T) {
	return func(t *testing.T) {
		backuptest.Run(t, func(*testing.T) controlplane.BackupStorage { return &memory{flaw: flaw, files: map[string][]byte{}} })
	}
}

func TestSuitePassesAStorageInMemory(t *testing.T) { suite("")(t) }

func TestSuiteCatchesBrokenStorages(t *testing.T) {
	for _, flaw := range []string{
		"never replaces", "does not truncate", "skips empty files", "lists a file early", "hides the old file meanwhile", "shares a buffer",
		"cuts off large files", "ignores the context", "accepts ErrUnexpectedEOF", "keeps a failed upload",
		"has its own error for a missing file", "lists no sizes", "cannot delete a missing file", "deletes everything", "deletes nothing",
	} {
		t.Run(flaw, func(t *testing.T) { testenv.MustFail(t, suite(flaw)) })
	}
}
