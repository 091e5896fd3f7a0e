package agenttest

import (
	"io"
	"io/fs"
	"os"
)

// copyDataDir copies the directory of a running agent. It does not read empty files, since Windows rejects a read of the agent's lock file.
func copyDataDir(to string, from fs.FS) error {
	return os.CopyFS(to, unreadIfEmpty{from.(fs.ReadLinkFS)})
}

type unreadIfEmpty struct{ fs.ReadLinkFS }

func (d unreadIfEmpty) Open(name string) (fs.File, error) {
	f, err := d.ReadLinkFS.Open(name)
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() == 0 {
		return emptyFile{f}, nil
	}
	return f, nil
}

type emptyFile struct{ fs.File }

func (emptyFile) Read([]byte) (int, error) { return 0, io.EOF }
