package wire

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
	"github.com/keelson-dev/keelson/apiserver/table"
	"github.com/keelson-dev/keelson/internal/collection/ttlcache"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
)

// DefaultFormBytes is how much of encoded objects is kept when the configuration does not say.
const DefaultFormBytes = 64 << 20

// cacheAge is how long encoded objects are kept at most.
const cacheAge = 5 * time.Minute

// forms makes the encodings of objects and bounds what is kept of them. They are kept beside the objects (client.Forms), so that a
// reader of one takes no lock. When there is too much, some that chance picks are dropped: a list that is larger than
// the bound finds a part of itself then, where dropping the oldest would leave it nothing.
type forms struct {
	limit  int64
	recent [recentForms]atomic.Pointer[opened]

	responses responses

	mu   sync.Mutex
	held int64
	all  []kept

	expiring atomic.Bool // expire will be called
}

// opened is an object as it is stored, no longer packed. Those of the last events are kept, because all who watch an object send it at about the same time.
type opened struct {
	id   uint64
	data []byte
}

const (
	recentForms = 64
	maxOpened   = 32 << 10 // larger ones are opened for each watch
)

// kept is a form. Its place is inside a cache's entry, which it must not keep in memory after the object was replaced: that can be
// thousands of times larger.
type kept struct {
	at   weak.Pointer[atomic.Pointer[[]byte]]
	data *[]byte
}

func (k kept) drop() {
	if at := k.at.Value(); at != nil {
		at.CompareAndSwap(k.data, nil)
	}
}

// newForms makes a cache; one with a limit below 1 keeps nothing.
func newForms(limit int64) *forms {
	return &forms{limit: limit}
}

// get gives a form, encoding it when it is not there. Two callers at once may both encode. The bytes are shared and read-only.
func (f *forms) get(of *client.Forms, form client.Form, encode func() ([]byte, error)) ([]byte, error) {
	at := of.Kept(form)
	if at == nil {
		return encode()
	}
	if data := at.Load(); data != nil {
		return *data, nil
	}
	data, err := encode()
	if err == nil {
		f.keep(at, data)
	}
	return data, err
}

func (f *forms) keep(at *atomic.Pointer[[]byte], data []byte) {
	size := int64(len(data))
	if size > f.limit {
		return
	}
	if !at.CompareAndSwap(nil, &data) {
		return // another caller was faster
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.held+size > f.limit { // there are others: this one fits
		i, last := rand.IntN(len(f.all)), len(f.all)-1
		drop := f.all[i]
		f.all[i], f.all[last] = f.all[last], kept{}
		f.all = f.all[:last]
		f.held -= int64(len(*drop.data))
		drop.drop()
	}
	f.all = append(f.all, kept{weak.Make(at), &data})
	f.held += size
	f.expireLater()
}

func (f *forms) expireLater() {
	if f.expiring.CompareAndSwap(false, true) {
		ttlcache.ExpireAfter(cacheAge, f, (*forms).expire)
	}
}

// expire drops everything.
func (f *forms) expire() {
	f.expiring.Store(false)
	for i := range f.recent {
		f.recent[i].Store(nil)
		f.responses.places[i].Swap(nil).drop()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, k := range f.all {
		k.drop()
	}
	f.all, f.held = nil, 0
}

// json is an object in compact JSON. Shared objects are not written to.
func (f *forms) json(k *kind.Kind, obj kind.Instance, of *client.Forms) ([]byte, error) {
	return f.get(of, client.FormJSON, func() ([]byte, error) { return encodeJSON(k, obj, of) })
}

func encodeJSON(k *kind.Kind, obj kind.Instance, of *client.Forms) ([]byte, error) {
	if data := storedJSON(k, obj, of); data != nil {
		return data, nil
	}
	if obj.GetObjectKind().GroupVersionKind() != k.GroupVersionKind() {
		obj = k.Copy(obj)
	}
	return k.EncodeJSON(obj)
}

// metadataJSON is an object's metadata alone, in JSON, as version says (of meta.k8s.io).
func (f *forms) metadataJSON(obj kind.Instance, of *client.Forms, version string) ([]byte, error) {
	if version != "v1" {
		of = nil // what is kept is v1
	}
	return f.get(of, client.FormMetadataJSON, func() ([]byte, error) {
		p := table.Partial(obj)
		p.APIVersion = metaVersion(version)
		data, err := json.Marshal(p)
		if err != nil {
			return nil, fmt.Errorf("encode metadata: %w", err)
		}
		return data, nil
	})
}

// open gives an object's stored bytes as they were before they were packed. They are read-only.
func (f *forms) open(of *client.Forms, stored []byte, room *[]byte) ([]byte, error) {
	if room != nil {
		data, err := packed.Open(*room, stored)
		if packed.Is(stored) {
			*room = data
		}
		return data, err
	}
	at := &f.recent[of.ID()%recentForms]
	if o := at.Load(); o != nil && o.id == of.ID() {
		return o.data, nil
	}
	data, err := packed.Open(nil, stored)
	if err == nil && packed.Is(stored) && len(data) <= maxOpened {
		at.Store(&opened{of.ID(), data})
		f.expireLater()
	}
	return data, err
}

// protobuf is an object's message in protobuf, for the kind's envelope. The stored bytes serve where they are the object's, with its
// version put in: then the message is in room, until room is used again. A nil room is for who sends what others send too.
func (f *forms) protobuf(e *envelope, k *kind.Kind, obj kind.Instance, of *client.Forms, room *[]byte) (message, error) {
	stored, checked := of.Stored()
	if stored != nil {
		stored, err := f.open(of, stored, room)
		if err != nil {
			return message{}, fmt.Errorf("%s: %w", k, err)
		}
		if m, ok := e.splice(stored, obj.GetResourceVersion()); ok {
			if checked {
				return m, nil
			}
			data, err := k.EncodeProtobuf(obj)
			if err != nil {
				return message{}, err
			}
			same := bytes.Equal(data, e.append(nil, m))
			of.Checked(same)
			if same {
				return m, nil
			}
		} else {
			of.Checked(false)
		}
	}
	data, err := f.get(of, client.FormProtobuf, func() ([]byte, error) { return k.EncodeProtobuf(obj) })
	if err != nil {
		return message{}, err
	}
	raw, _, err := protoenvelope.Open(data)
	return message{rest: raw}, err
}
