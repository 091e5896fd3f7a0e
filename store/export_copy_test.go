package store

import "github.com/hashicorp/raft"

// Copy returns a disk with the current contents of this one, like a snapshot of a virtual machine's disk.
func (d *MemoryDisk) Copy() *MemoryDisk {
	d.mu.Lock()
	defer d.mu.Unlock()
	copied := &MemoryDisk{logs: raft.NewInmemStore(), newest: d.newest}
	copyInmem(copied.logs, d.logs)
	return copied
}
