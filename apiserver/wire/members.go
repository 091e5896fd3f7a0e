package wire

import (
	"bytes"
	"compress/gzip"
	"context"
	"hash/maphash"
	"math/bits"
	"math/rand/v2"
	"sync"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/ttlcache"
)

// members keeps compressed pieces of lists. A gzip stream may be several members one after the other (RFC 1952, 2.2), so that a
// piece that has been compressed once serves every list that has the same objects in a row. Pieces end at
// objects that their names choose, so that an object that comes or goes changes one piece and no other.
//
// What several lists want at once is made by one of them. A piece that tells the time is kept as long as it is right: ages of young objects
// change each second.
type members struct {
	limit int64
	seeds [2]maphash.Seed

	mu     sync.Mutex
	held   int64
	at     map[memberKey]int // in all
	all    []member
	making map[memberKey]*making
	second int64 // the newest for which there are pieces

	expiring bool // expire will be called
}

// clockSlack is by how many seconds a list may be behind the newest one. More means that the clock was set back.
const clockSlack = 60

// memberKey names a piece: of a kind, in a form, and two hashes of which versions of which objects. A version of an object is never
// another one, whoever asks.
type memberKey struct {
	kind   *kind.Kind
	share  string
	second int64 // in which it is right; 0: always
	hashes [2]uint64
}

type member struct {
	key  memberKey
	data []byte
}

// making is a piece that somebody is making.
type making struct {
	done chan struct{}
	data []byte // when it is done; nil when that failed
}

func newMembers(limit int64) *members {
	return &members{
		limit: limit, seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, at: map[memberKey]int{}, making: map[memberKey]*making{},
	}
}

// get gives a piece. If there is none it is made, unless another caller is at it: then that one's is waited for.
func (m *members) get(ctx context.Context, key memberKey, write func() ([]byte, error)) (data []byte, err error) {
	for {
		m.mu.Lock()
		if i, ok := m.at[key]; ok {
			defer m.mu.Unlock()
			return m.all[i].data, nil
		}
		other := m.making[key]
		if other == nil {
			break
		}
		m.mu.Unlock()
		select {
		case <-other.done:
			if other.data != nil {
				return other.data, nil
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	own := &making{done: make(chan struct{})}
	m.making[key] = own
	m.mu.Unlock()
	defer func() { // whatever happens, nobody waits for ever
		own.data = data
		m.mu.Lock()
		delete(m.making, key)
		if data != nil {
			m.keep(key, data)
		}
		m.mu.Unlock()
		close(own.done)
	}()
	return write()
}

// keep keeps a piece, and drops those of past seconds and some that chance picks when there is too much. The caller holds the lock.
func (m *members) keep(key memberKey, data []byte) {
	if key.second > m.second || key.second != 0 && key.second < m.second-clockSlack {
		m.second = key.second
		for i := len(m.all) - 1; i >= 0; i-- {
			if s := m.all[i].key.second; s != 0 && s != key.second {
				m.drop(i)
			}
		}
	}
	if int64(len(data)) > m.limit {
		return
	}
	for m.held+int64(len(data)) > m.limit {
		m.drop(rand.IntN(len(m.all)))
	}
	m.held += int64(len(data))
	m.at[key] = len(m.all)
	m.all = append(m.all, member{key, data})
	if !m.expiring {
		m.expiring = true
		ttlcache.ExpireAfter(cacheAge, m, (*members).expire)
	}
}

// expire drops all pieces.
func (m *members) expire() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.at, m.all, m.held, m.expiring = map[memberKey]int{}, nil, 0, false
}

func (m *members) drop(i int) {
	last := len(m.all) - 1
	m.held -= int64(len(m.all[i].data))
	delete(m.at, m.all[i].key)
	if i != last {
		m.all[i] = m.all[last]
		m.at[m.all[i].key] = i
	}
	m.all[last] = member{}
	m.all = m.all[:last]
}

// piece finds where the piece that begins at an item ends, and its key. Who has asked before finds all that it takes beside the objects.
func (m *members) piece(l *listing, from int) (to int, key memberKey) {
	key = memberKey{l.kind, l.share, l.second, [2]uint64{1, 1}}
	size := 0
	for to = from; to < len(l.items); {
		of := l.forms(to)
		id := [2]uint64{of.ID(), of.ID()}
		if id[0] == 0 {
			id = m.identify(l.items[to])
		}
		key.hashes[0] = bits.RotateLeft64(key.hashes[0]^id[0], 29) * 0x9e3779b97f4a7c15
		key.hashes[1] = bits.RotateLeft64((key.hashes[1]+id[1])*0xbf58476d1ce4e5b9, 31)
		end := m.ends(l.items[to], of)
		stored, _ := of.Stored()
		size += len(stored)
		if to++; end || to-from == memberItems || size > memberBytes {
			break
		}
	}
	return to, key
}

// identify names a version of an object that has no forms.
func (m *members) identify(obj kind.Instance) (id [2]uint64) {
	name := obj.GetNamespace() + "/" + obj.GetName() + "/" + obj.GetResourceVersion()
	for i, seed := range m.seeds {
		id[i] = maphash.String(seed, name)
	}
	return id
}

// ends reports whether a piece ends at an object, whatever its version.
func (m *members) ends(obj kind.Instance, of *client.Forms) bool {
	const no, yes = 1, 2
	noted := of.Note(client.NoteEnd)
	if noted != nil && noted.Load() != 0 {
		return noted.Load() == yes
	}
	end := maphash.String(m.seeds[0], obj.GetName())%memberEvery == 0
	if noted != nil {
		noted.Store(map[bool]uint32{false: no, true: yes}[end])
	}
	return end
}

// lasting is the key of a piece that tells the time for as long as it says the same: its objects and what is told beside them.
func (m *members) lasting(l *listing, from, to int, key memberKey) (memberKey, error) {
	var told []byte
	for i := from; i < to; i++ {
		var err error
		if told, err = l.told(told, i); err != nil {
			return key, err
		}
		told = append(told, '\n')
	}
	key.second = 0
	for i, seed := range m.seeds {
		key.hashes[i] ^= maphash.Bytes(seed, told)
	}
	return key, nil
}

// sendMembers sends a list as gzip members: its head, its pieces and its tail. buf is scratch, and given away.
func (h *Handler) sendMembers(ctx context.Context, out *outlet, l *listing, buf []byte) error {
	defer func() { h.buffers.put(buf) }()
	compressed := func(data []byte) []byte {
		z, into := h.buffers.compressor(), bytes.NewBuffer(h.buffers.get()) // a list that waits for its client holds neither
		defer h.buffers.release(z)
		defer func() { h.buffers.put(into.Bytes()) }()
		z.Reset(into)
		_, _ = z.Write(data) // a buffer takes everything
		_ = z.Close()
		return bytes.Clone(into.Bytes())
	}
	pending := compressed(l.head)
	var separator []byte
	if len(l.sep) > 0 {
		separator = compressed(l.sep)
	}
	for i := 0; i < len(l.items); {
		to, key := h.members.piece(l, i)
		write := func() ([]byte, error) {
			buf = buf[:0]
			for j := i; j < to; j++ {
				if j > i {
					buf = append(buf, l.sep...)
				}
				var err error
				if buf, err = l.append(buf, j); err != nil {
					return nil, err
				}
			}
			return compressed(buf), nil
		}
		data, err := h.members.get(ctx, key, func() ([]byte, error) {
			if l.told == nil || l.young(i, to) {
				return write()
			}
			longer, err := h.members.lasting(l, i, to, key)
			if err != nil {
				return nil, err
			}
			return h.members.get(ctx, longer, write)
		})
		if err != nil {
			return err
		}
		if i > 0 {
			pending = append(pending, separator...)
		}
		pending = append(pending, data...)
		if len(pending) > flushAt {
			out.held = listMemory + cap(buf)
			if err := out.write(pending); err != nil {
				return nil // the client is gone
			}
			pending = pending[:0]
		}
		i = to
	}
	_ = out.write(append(pending, compressed(l.tail)...))
	return nil
}

// buffers are what answers are made in; they are used again.
type buffers struct {
	bytes       sync.Pool // of *[]byte
	compressors sync.Pool // of *gzip.Writer
	stored      sync.Pool // of *gzip.Writer that don't compress
}

// storer is a gzip.Writer that makes members of data as it is.
func (b *buffers) storer() *gzip.Writer {
	z, ok := b.stored.Get().(*gzip.Writer)
	if !ok {
		z, _ = gzip.NewWriterLevel(nil, gzip.NoCompression) // a level that there is
	}
	return z
}

func (b *buffers) get() []byte {
	if p, ok := b.bytes.Get().(*[]byte); ok {
		return (*p)[:0]
	}
	return make([]byte, 0, 4<<10)
}

func (b *buffers) put(data []byte) {
	if cap(data) > 0 && cap(data) <= maxPooled {
		b.bytes.Put(&data)
	}
}

// compressor is a gzip.Writer that has yet to be Reset. release takes it back.
func (b *buffers) compressor() *gzip.Writer {
	z, ok := b.compressors.Get().(*gzip.Writer)
	if !ok {
		z, _ = gzip.NewWriterLevel(nil, gzip.BestSpeed) // a level that there is
	}
	return z
}

func (b *buffers) release(z *gzip.Writer) {
	z.Reset(nil)
	b.compressors.Put(z)
}
