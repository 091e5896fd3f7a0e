package store

import "github.com/hashicorp/raft"

// Copy returns a disk with what this one holds now, like a snapshot of a virtual machine's.
func (d *MemoryDisk) Copy() *MemoryDisk {
	d.mu.Lock()
	defer d.mu.Unlock()
	copied := &MemoryDisk{logs: raft.NewInmemStore(), newest: d.newest}
	copyInmem(copied.logs, d.logs)
	return copied
}
