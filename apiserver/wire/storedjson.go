package wire

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
)

// storedJSON returns the stored JSON of an object of a Go type, with its resourceVersion inserted after the UID as in metav1.ObjectMeta. It
// returns nil if the object has to be encoded.
func storedJSON(k *kind.Kind, obj kind.Instance, of *client.Forms) []byte {
	stored, checked := of.Stored()
	_, custom := obj.(json.Marshaler)
	mustEncode := custom || k.Protobuf() || stored == nil || !checked || obj.GetUID() == ""
	if mustEncode {
		return nil
	}
	version := `,"resourceVersion":"` + obj.GetResourceVersion() + `"`
	room := make([]byte, packed.Size(stored)+len(version))
	data, err := packed.Open(room, stored)
	if err != nil || !bytes.HasPrefix(data, []byte(`{"kind":"`+k.Name+`","apiVersion":"`+k.APIVersion()+`","metadata":{`)) {
		return nil
	}
	uid := `"uid":"` + string(obj.GetUID()) + `"`
	at := bytes.Index(data, []byte(uid)) // only strings come before it, and their quotes are escaped
	if at < 0 {
		return nil
	}
	if !packed.Is(stored) {
		data = append(room[:0], data...)
	}
	return slices.Insert(data, at+len(uid), []byte(version)...)
}
