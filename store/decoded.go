package store

import (
	"slices"

	"github.com/hashicorp/raft"
)

// decoded holds an entry's commands, in memory that is reused for the next entry.
type decoded struct {
	done     bool // decode was called
	err      error
	encoded  [][]byte
	commands []command
}

func (e *decoded) forget() {
	clear(e.encoded)
	clear(e.commands)
	e.done, e.err, e.encoded, e.commands = false, nil, e.encoded[:0], e.commands[:0]
}

// decode decodes an entry, as far as this release supports it.
func (e *decoded) decode(p []byte, supported uint64) {
	e.done, e.err = true, e.read(p, supported)
}

func (e *decoded) read(p []byte, supported uint64) error {
	if len(p) > 0 && uint64(p[0]) > supported {
		return tooNew("an entry uses", uint64(p[0]), supported)
	}
	encoded, err := decodeEntryInto(e.encoded, p)
	if err != nil {
		return err
	}
	e.encoded, e.commands = encoded, slices.Grow(e.commands, len(encoded))[:len(encoded)]
	for i, p := range encoded {
		c := &e.commands[i]
		if err := c.decodeInto(p); err != nil {
			return err
		}
		if since := c.kind.since(); since > supported {
			return tooNew("a command uses", since, supported)
		}
		if c.kind == commandRaise && c.version > supported {
			return tooNew("from here on the cluster uses", c.version, supported)
		}
	}
	return nil
}

// worthAhead is the size of a batch, in bytes, that justifies a second goroutine, as on a member that is starting or catching up.
const worthAhead = 64 << 10

// reader decodes the entries of a batch in order: on demand or, if they are large, while the earlier ones are being applied.
type reader struct {
	machine     *machine
	ready, free chan *decoded // nil if nothing is decoded ahead
}

func (m *machine) read(entries []*raft.Log) reader {
	size := 0
	for _, entry := range entries[1:] {
		size += len(entry.Data)
	}
	r := reader{machine: m}
	if size < worthAhead {
		return r
	}
	r.ready, r.free = make(chan *decoded, 1), make(chan *decoded, 2)
	r.free <- &m.spare[0]
	r.free <- &m.spare[1]
	supported := m.store.cfg.supported()
	go func() { // exits once next has been called for each entry
		for _, entry := range entries {
			if entry.Type == raft.LogCommand {
				e := <-r.free
				e.decode(entry.Data, supported)
				r.ready <- e
			}
		}
	}()
	return r
}

// next returns the memory of the next entry that has commands.
func (r reader) next() *decoded {
	if r.ready == nil {
		return &r.machine.spare[0]
	}
	return <-r.ready
}

// release recycles an entry's memory once it is no longer needed.
func (r reader) release(e *decoded) {
	if r.free != nil {
		r.free <- e
	}
}
