package dataarchive

import "golang.org/x/sys/unix"

// machineLabel is the extended attribute that the system gives to each file by itself.
const machineLabel = "security.selinux"

func makePipe(dir int, name string) error { return unix.Mkfifoat(dir, name, 0o600) }

// syncFileSystem is much faster than a sync of each of many small files.
func syncFileSystem(fd int) error { return unix.Syncfs(fd) }
