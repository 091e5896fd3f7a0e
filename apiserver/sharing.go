package apiserver

import (
	"bytes"
	"hash/maphash"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/ttlcache"
	"github.com/keelson-dev/keelson/internal/host/heapsize"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
)

const (
	maxSharedPart  = 64 << 10        // bytes of one part in its stored form; larger ones stay their object's own
	maxSharedBytes = 4 << 20         // of all parts in one generation
	minInsideBytes = 48              // a part that nobody else has is looked into from this size on
	minInlineBytes = 256             // a struct within a struct is a part from this size on: the spec of a pod
	partOverhead   = 128             // what it takes to remember a part, roughly
	spareShare     = 8               // a byte string whose memory is larger by more than this part of it gets another
	generationAge  = 5 * time.Minute // how long a generation lasts at most
	metOnce        = 8192            // parts that are noted
)

// sharing lets objects have the parts in common that are the same: pods of one template share their spec, labels, and managed fields.
// Objects in caches are immutable, so that nobody can tell.
//
// Parts are known by the bytes in which they are stored, which say the same for the same field of the same type. The first object with a
// part is only noted, since most parts of most objects are met once; the second one's is remembered, for those after it. Two generations
// are remembered, each within a bound: what no object has any more is forgotten with them.
type sharing struct {
	seeds [2]maphash.Seed

	mu      sync.Mutex
	layouts map[reflect.Type]*layout
	met     []uint32
	parts   map[partKey]reflect.Value
	older   map[partKey]reflect.Value
	held    int  // bytes of parts
	aging   bool // age will be called
}

// partKey names a part: where it stands, and two hashes of its bytes.
type partKey struct {
	at     *place
	hashes [2]uint64
}

// layout tells where the fields of a protobuf message stand in its Go struct.
type layout struct{ places []place } // by field number

// place is a field that may be shared, or has some that may.
type place struct {
	index  int
	inline bool    // a struct within the struct
	own    bool    // an object's metadata, which no other has
	bytes  bool    // a byte string
	below  *layout // of the struct itself, of what the field points to, or of its elements; nil when that is no message
}

func newSharing() *sharing {
	return &sharing{
		seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, layouts: map[reflect.Type]*layout{}, parts: map[partKey]reflect.Value{},
	}
}

// share gives obj, which nobody else has yet, the parts of others. raw is its stored form. decoded says that obj was made from raw and may
// have more than raw says, since defaults were filled in: then a part is compared, too.
func (s *sharing) share(obj kind.Instance, raw []byte, decoded bool) {
	if u, ok := obj.(*unstructured.Unstructured); ok && len(raw) <= maxSharedPart {
		s.shareJSON(u)
		return
	}
	data, ok := protoenvelope.Message(raw)
	if !ok {
		return // stored as JSON
	}
	v := reflect.ValueOf(obj)
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return
	}
	w := walk{sharing: s, decoded: decoded}
	s.mu.Lock()
	defer s.mu.Unlock()
	w.message(s.layout(v.Type().Elem()), data, v.Elem())
}

// walk is the way through one object.
type walk struct {
	*sharing
	decoded bool
}

// layout is made when the first object of a type comes. It is nil for what is no message.
func (s *sharing) layout(t reflect.Type) *layout {
	if l, ok := s.layouts[t]; ok {
		return l
	}
	l := &layout{}
	s.layouts[t] = l // types may contain themselves
	for i := range t.NumField() {
		f := t.Field(i)
		tag := strings.Split(f.Tag.Get("protobuf"), ",")
		if !f.IsExported() || len(tag) < 2 {
			continue
		}
		number, err := strconv.Atoi(tag[1])
		if err != nil || number < 1 || number > 100 {
			continue
		}
		p := place{index: i + 1}
		switch below := f.Type; f.Type.Kind() {
		case reflect.Struct:
			p.inline, p.own, p.below = true, below == reflect.TypeFor[metav1.ObjectMeta](), s.layout(below)
		case reflect.Pointer, reflect.Slice:
			p.bytes = f.Type == reflect.TypeFor[[]byte]()
			if below = below.Elem(); below.Kind() == reflect.Struct {
				p.below = s.layout(below)
			}
		case reflect.String:
			if f.Name == "UID" || f.Name == "ResourceVersion" || f.Name == "Name" && t.Name() == "ObjectMeta" {
				continue // no two have the same
			}
		case reflect.Map:
		default:
			continue
		}
		for len(l.places) <= number {
			l.places = append(l.places, place{})
		}
		l.places[number] = p
	}
	return l
}

// message goes through the fields of a message, whose struct is v.
func (w *walk) message(l *layout, data []byte, v reflect.Value) {
	for len(data) > 0 {
		number, _, size := protowire.ConsumeField(data)
		if size < 0 {
			return
		}
		for size < len(data) { // all of a list or a map
			next, _, more := protowire.ConsumeField(data[size:])
			if more < 0 || next != number {
				break
			}
			size += more
		}
		if int(number) < len(l.places) && l.places[number].index > 0 {
			p := &l.places[number]
			w.field(p, data[:size], v.Field(p.index-1))
		}
		data = data[size:]
	}
}

func (w *walk) field(p *place, data []byte, v reflect.Value) {
	if p.inline && (p.own || len(data) < minInlineBytes || len(data) > maxSharedPart) {
		w.inside(p, data, v)
		return
	}
	if len(data) > maxSharedPart || v.IsZero() {
		return
	}
	key := partKey{p, [2]uint64{maphash.Bytes(w.seeds[0], data), maphash.Bytes(w.seeds[1], data)}}
	part, known := w.recall(key, len(data))
	if known {
		if !w.decoded || reflect.DeepEqual(part.Interface(), v.Interface()) {
			v.Set(part)
		} else if p.inline { // parts of it may still be the same
			w.inside(p, data, v)
		}
		return
	}
	again := w.again(key)
	if len(data) >= minInsideBytes {
		w.inside(p, data, v)
	}
	if again {
		part = reflect.New(v.Type()).Elem()
		part.Set(v)
		if v.Kind() == reflect.Slice {
			part.Set(v.Slice3(0, v.Len(), v.Len()))
		}
		w.remember(key, part, len(data))
	}
}

// recall returns a part that is remembered, and keeps it for another generation.
func (s *sharing) recall(key partKey, size int) (part reflect.Value, known bool) {
	if part, known = s.parts[key]; !known {
		if part, known = s.older[key]; known {
			s.remember(key, part, size)
		}
	}
	return part, known
}

// again notes a part, and reports whether it was met before.
func (s *sharing) again(key partKey) bool {
	if s.met == nil {
		s.met = make([]uint32, metOnce)
	}
	at := &s.met[key.hashes[0]%metOnce]
	had := *at == uint32(key.hashes[1])
	*at = uint32(key.hashes[1])
	return had
}

// inside shares parts of a part that nobody else has. It works on a copy, because the part may be in another version of the object.
func (w *walk) inside(p *place, data []byte, v reflect.Value) {
	switch {
	case p.bytes:
		if b := v.Bytes(); cap(b)-len(b) > len(b)/spareShare { // it was appended to until it was done
			v.SetBytes(bytes.Clone(b))
		}
	case p.inline:
		if content, _, ok := element(data); ok {
			w.message(p.below, content, v)
		}
	case p.below == nil || len(p.below.places) == 0:
	case v.Kind() == reflect.Pointer:
		if content, _, ok := element(data); ok {
			own := reflect.New(v.Type().Elem())
			own.Elem().Set(v.Elem())
			w.message(p.below, content, own.Elem())
			v.Set(own)
		}
	default:
		own := reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(own, v)
		for i := range v.Len() {
			content, rest, ok := element(data)
			if !ok {
				return
			}
			w.message(p.below, content, own.Index(i))
			data = rest
		}
		v.Set(own)
	}
}

func (s *sharing) remember(key partKey, part reflect.Value, size int) {
	size = partOverhead + max(size, int(heapsize.Of(part.Interface())/2)) // a few stored bytes can be many empty structs
	if s.held += size; s.held > maxSharedBytes {
		s.older, s.parts, s.held = s.parts, map[partKey]reflect.Value{}, size
	}
	s.parts[key] = part
	if !s.aging {
		s.aging = true
		ttlcache.ExpireAfter(generationAge, s, (*sharing).age)
	}
}

// age begins a new generation, so that the parts of deleted objects are forgotten without further writes.
func (s *sharing) age() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.older, s.parts, s.held = s.parts, map[partKey]reflect.Value{}, 0
	if s.aging = len(s.older) > 0; s.aging {
		ttlcache.ExpireAfter(generationAge, s, (*sharing).age)
	}
}

// element reads the length-delimited field that data begins with.
func element(data []byte) (content, rest []byte, ok bool) {
	_, wireType, n := protowire.ConsumeTag(data)
	if n < 0 || wireType != protowire.BytesType {
		return nil, nil, false
	}
	content, size := protowire.ConsumeBytes(data[n:])
	if size < 0 {
		return nil, nil, false
	}
	return content, data[n+size:], true
}
