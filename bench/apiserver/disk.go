package main

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// disk measures the minimum cost of a durable write: overwriting one block, bypassing the page cache, and waiting until the disk has it.
type disk struct {
	mu    sync.Mutex
	file  *os.File
	block []byte
	next  int64
}

const (
	blockSize  = 4096
	diskBlocks = 4096
)

func openDisk(dir string) (*disk, error) {
	name := filepath.Join(dir, "disk")
	if err := os.WriteFile(name, make([]byte, diskBlocks*blockSize), 0o600); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(name, os.O_WRONLY|unix.O_DSYNC|unix.O_DIRECT, 0)
	if errors.Is(err, unix.EINVAL) { // the file system does not support it
		f, err = os.OpenFile(name, os.O_WRONLY|unix.O_DSYNC, 0)
	}
	if err != nil {
		return nil, err
	}
	room := make([]byte, 2*blockSize)
	from := -uintptr(unsafe.Pointer(unsafe.SliceData(room))) % blockSize // O_DIRECT also requires block alignment in memory
	return &disk{file: f, block: room[from : from+blockSize]}, nil
}

func (d *disk) write() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.next++
	_, err := d.file.WriteAt(d.block, d.next%diskBlocks*blockSize)
	return err
}
