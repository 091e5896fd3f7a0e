package dataarchive

import (
	"errors"

	"golang.org/x/sys/unix"
)

// machineLabel is the extended attribute that the system gives to each file by itself.
const machineLabel = "com.apple.provenance"

func makePipe(int, string) error { return errors.New("an agent on macOS cannot create a named pipe") }

func syncFileSystem(int) error { return unix.Sync() }
