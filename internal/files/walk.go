package files

import (
	"io/fs"
	"os"
)

// Walk is [fs.WalkDir] for the tree at name in dir. Unlike a walk of dir.FS(), it also enters directories whose names are not
// UTF-8, which any program can create.
func Walk(dir *os.Root, name string, visit fs.WalkDirFunc) error {
	return fs.WalkDir(anyNames{dir}, name, visit)
}

// anyNames is a file system that lets the kernel decide which names are valid.
type anyNames struct{ dir *os.Root }

func (a anyNames) Open(name string) (fs.File, error) { return a.dir.Open(name) }

func (a anyNames) Stat(name string) (fs.FileInfo, error) { return a.dir.Stat(name) }
