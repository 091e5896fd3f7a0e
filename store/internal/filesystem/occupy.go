package filesystem

import (
	"errors"
	"os"
)

// Occupy makes the file at path take up size bytes of its disk. Its content is arbitrary.
func Occupy(path string, size int64) (err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if !allocate(f, size) {
		_, err = f.Write(make([]byte, size))
	}
	return err
}
