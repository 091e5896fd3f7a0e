package apiserver

import (
	"hash/maphash"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
)

// verdicts remembers new objects that nobody had anything to say about, so that the next pod of a template is not looked at again: to
// validate one takes as long as to write it.
//
// An object is known by two hashes of its stored form without what differs from one replica to the next: name, uid, time, and the managed
// fields, which have a time too.
type verdicts struct {
	seeds [2]maphash.Seed

	mu    sync.Mutex
	clean map[likeness]struct{}
}

type likeness [2]uint64

// maxVerdicts is how many are remembered; then it begins anew.
const maxVerdicts = 4096

// Numbers of fields in stored messages. Source: k8s.io/api and apimachinery, generated.proto.
const (
	metadataField = 1 // of all objects

	nameField              = 1 // of their metadata
	uidField               = 5
	creationTimestampField = 8
	managedFieldsField     = 17
)

func newVerdicts() *verdicts {
	return &verdicts{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, clean: map[likeness]struct{}{}}
}

// known reports whether an object like this one was found to be in order. The likeness is for note; it is zero when objects of the kind
// differ by more than can be told here.
func (v *verdicts) known(k *kind.Kind, obj kind.Instance, raw []byte) (likeness, bool) {
	if k.Alike == nil || !k.Alike(obj) || !plainName(obj.GetName()) || !ownManager(obj.GetManagedFields()) {
		return likeness{}, false
	}
	message, ok := protoenvelope.Message(raw)
	if !ok {
		return likeness{}, false
	}
	l := likeness{maphash.String(v.seeds[0], k.Plural), maphash.String(v.seeds[1], k.Group)}
	v.fields(&l, message, func(number protowire.Number, content []byte) bool {
		if number != metadataField {
			return true
		}
		v.fields(&l, content, func(number protowire.Number, _ []byte) bool {
			switch number {
			case nameField, uidField, creationTimestampField, managedFieldsField:
				return false
			}
			return true
		})
		return false
	})
	v.mu.Lock()
	_, known := v.clean[l]
	v.mu.Unlock()
	return l, known
}

// fields adds the fields of a message that count as a whole.
func (v *verdicts) fields(l *likeness, message []byte, counts func(protowire.Number, []byte) bool) {
	for len(message) > 0 {
		number, wireType, size := protowire.ConsumeField(message)
		if size < 0 {
			return // the message was encoded a moment ago
		}
		var content []byte
		if wireType == protowire.BytesType {
			content, _, _ = element(message)
		}
		if counts(number, content) {
			for i, seed := range v.seeds {
				l[i] = l[i]*0x9e3779b97f4a7c15 ^ maphash.Bytes(seed, message[:size])
			}
		}
		message = message[size:]
	}
}

// note remembers an object that was found to be in order.
func (v *verdicts) note(l likeness) {
	if l == (likeness{}) {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.clean) >= maxVerdicts {
		clear(v.clean)
	}
	v.clean[l] = struct{}{}
}

// plainName reports whether a name is a DNS label, which every rule for names allows.
func plainName(name string) bool {
	const longest = 63
	for i := range len(name) {
		switch b := name[i]; {
		case b >= 'a' && b <= 'z', b >= '0' && b <= '9':
		case b == '-' && i > 0 && i < len(name)-1:
		default:
			return false
		}
	}
	return name != "" && len(name) <= longest
}

// ownManager reports whether there is nothing to say about managed fields.
func ownManager(entries []metav1.ManagedFieldsEntry) bool {
	return len(metavalidation.ValidateManagedFields(entries, metadataPath)) == 0
}
