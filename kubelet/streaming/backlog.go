package streaming

import (
	"io"
	"sync"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// maxBacklog is how much input waits for a command before its client has to.
const maxBacklog = 16 << 20

// backlog is standard input between the client and a command that reads it when it likes. As long as there is room in it, the connection goes on being
// read: only a reader notices that its client has gone.
type backlog struct {
	mu    sync.Mutex
	data  []byte
	ended bool
	wake  chan struct{} // a token for the reader: there is something to look at
	room  chan struct{} // a token for the writer
}

func newBacklog() *backlog {
	return &backlog{wake: make(chan struct{}, 1), room: make(chan struct{}, 1)}
}

// add appends input, for one writer at a time. It waits until there is room, and forgets what comes after the end.
func (b *backlog) add(p []byte) {
	for !b.tryAdd(p) {
		<-b.room
	}
}

func (b *backlog) tryAdd(p []byte) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.ended:
		return true
	case len(b.data) > 0 && len(b.data)+len(p) > maxBacklog:
		return false
	}
	b.data = append(b.data, p...)
	rungroup.Notify(b.wake)
	return true
}

// end says that no more input comes, or that nobody wants more.
func (b *backlog) end() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ended = true
	rungroup.Notify(b.wake)
	rungroup.Notify(b.room)
}

// Read implements io.Reader for one reader at a time.
func (b *backlog) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	for {
		b.mu.Lock()
		n := copy(p, b.data)
		b.data = b.data[n:]
		ended := b.ended
		b.mu.Unlock()
		if n > 0 {
			rungroup.Notify(b.room)
			return n, nil
		}
		if ended {
			rungroup.Notify(b.wake) // for the next call
			return 0, io.EOF
		}
		<-b.wake
	}
}
