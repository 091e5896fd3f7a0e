package undecodable

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
)

// reasonAnnotation marks a placeholder, and survives its copies. The key is invalid on purpose, so no stored object can have it.
const reasonAnnotation = "keelson.dev/cannot be decoded"

// Error means that an object exists, but does not fit the Go type of its kind.
type Error struct {
	Op              string // empty means "decode"
	Resource        string // such as jobs.example.com
	Namespace, Name string
	Err             error
}

func (e *Error) Error() string {
	object := strings.TrimSpace(e.Resource + " " + strings.TrimPrefix(e.Namespace+"/"+e.Name, "/"))
	return fmt.Sprintf("%s %s: %v", cmp.Or(e.Op, "decode"), object, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

// Failed reports whether err wraps an [*Error].
func Failed(err error) bool { return errors.As(err, new(*Error)) }

// Is reports whether an object is a placeholder.
func Is(obj kind.Instance) bool { return obj.GetAnnotations()[reasonAnnotation] != "" }

// Reason returns why the object of a placeholder could not be decoded, and nil for any other object.
func Reason(k *kind.Kind, obj kind.Instance) *Error {
	if !Is(obj) {
		return nil
	}
	cause := errors.New(obj.GetAnnotations()[reasonAnnotation])
	return &Error{Resource: k.String(), Namespace: obj.GetNamespace(), Name: obj.GetName(), Err: cause}
}

// Policy specifies whether a caller accepts placeholders. The zero value accepts none.
type Policy struct {
	kind    *kind.Kind
	status  func(obj any) any // may be nil
	unknown *atomic.Bool      // may be nil; see NoteUnknownFields
}

type (
	policyKey  struct{}
	unknownKey struct{}
)

// Allow returns a context whose requests return placeholders for the objects of a kind that cannot be decoded.
func Allow(ctx context.Context, k *kind.Kind) context.Context {
	return context.WithValue(ctx, policyKey{}, Policy{kind: k})
}

// AllowWithStatus is like [Allow], but placeholders also have a part of the status. status returns that part of an object, which must be
// the whole status or inline in it.
func AllowWithStatus[S any](ctx context.Context, k *kind.Kind, status func(obj any) *S) context.Context {
	return context.WithValue(ctx, policyKey{}, Policy{kind: k, status: func(obj any) any { return status(obj) }})
}

// NoteUnknownFields returns a context whose requests set seen before they return a JSON object with a field that its Go type lacks. They
// miss unknown fields within a type that has its own UnmarshalJSON.
func NoteUnknownFields(ctx context.Context, seen *atomic.Bool) context.Context {
	return context.WithValue(ctx, unknownKey{}, seen)
}

// PolicyOf returns the policy for the requests of a context.
func PolicyOf(ctx context.Context) Policy {
	policy, _ := ctx.Value(policyKey{}).(Policy)
	policy.unknown, _ = ctx.Value(unknownKey{}).(*atomic.Bool)
	return policy
}

// Allows reports whether the caller accepts placeholders of a kind.
func (p Policy) Allows(k *kind.Kind) bool { return p.kind != nil && p.kind.Is(k) }

// Decode reads an object in JSON or in a protobuf envelope. If its Go type cannot hold it, the policy decides.
func (p Policy) Decode(k *kind.Kind, data []byte) (kind.Instance, error) {
	if p.unknown != nil && !p.unknown.Load() {
		obj, err := k.DecodeJSON(data, true)
		if err == nil {
			return obj, nil
		}
		if errors.As(err, new(*kind.StrictError)) {
			p.unknown.Store(true)
		}
	}
	obj, cause := k.Decode(data)
	if cause == nil {
		return obj, nil
	}
	if message, ok := protoenvelope.Message(data); ok {
		return p.FromProtobuf(k, message, cause)
	}
	if _, located := k.DecodeJSON(data, false); located != nil && json.Valid(data) { // this error names the fields
		cause = located
	}
	return p.FromJSON(k, data, cause)
}

// FromJSON returns the placeholder for a document that has failed to decode with cause, or an error if the policy allows none.
func (p Policy) FromJSON(k *kind.Kind, data []byte, cause error) (kind.Instance, error) {
	var document struct {
		Metadata metav1.ObjectMeta `json:"metadata"`
		Status   json.RawMessage   `json:"status"`
	}
	if json.Unmarshal(data, &document) != nil {
		return nil, cause
	}
	obj, err := p.placeholder(k, &document.Metadata, cause)
	if err == nil && p.status != nil {
		decodeFields(document.Status, p.status(obj))
	}
	return obj, err
}

// FromProtobuf is like FromJSON, for a message without its envelope. The placeholder has no status.
func (p Policy) FromProtobuf(k *kind.Kind, message []byte, cause error) (kind.Instance, error) {
	var partial metav1.PartialObjectMetadata
	if partial.Unmarshal(message) != nil {
		return nil, cause
	}
	return p.placeholder(k, &partial.ObjectMeta, cause)
}

func (p Policy) placeholder(k *kind.Kind, metadata *metav1.ObjectMeta, cause error) (kind.Instance, error) {
	if errors.Is(cause, kind.ErrWrongKind) { // the response is wrong, and not the Go type
		return nil, cause
	}
	obj := k.New()
	var into *metav1.ObjectMeta
	if accessor, ok := obj.(metav1.ObjectMetaAccessor); ok {
		into, _ = accessor.GetObjectMeta().(*metav1.ObjectMeta)
	}
	if into == nil || !p.Allows(k) {
		return nil, &Error{Resource: k.String(), Namespace: metadata.Namespace, Name: metadata.Name, Err: cause}
	}
	*into = *metadata
	metav1.SetMetaDataAnnotation(into, reasonAnnotation, cmp.Or(cause.Error(), "the decoder gives no reason"))
	k.Stamp(obj)
	return obj, nil
}

// decodeFields decodes the fields of a JSON object one by one, so that a bad one does not keep the later ones from being decoded.
func decodeFields(object json.RawMessage, into any) {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(object, &fields) // anything but an object has no fields
	for name, value := range fields {
		field, _ := json.Marshal(map[string]json.RawMessage{name: value}) // the value is valid JSON
		_ = kjson.UnmarshalCaseSensitivePreserveInts(field, into)         // the placeholder has the reason already
	}
}
