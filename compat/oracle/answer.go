package oracle

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/client-go/kubernetes/scheme"
)

// known are the types that client-go knows, and those of its metadata client.
var known = func() *runtime.Scheme {
	s := runtime.NewScheme()
	utilruntime.Must(scheme.AddToScheme(s))
	utilruntime.Must(metav1.AddMetaToScheme(s))
	return s
}()

var codecs = serializer.NewCodecFactory(known)

// fromProtobuf gives the JSON of an object, or of the events of a watch one after the other, as client-go reads them.
func fromProtobuf(contentType string, body []byte) ([]byte, error) {
	object := func(data []byte) ([]byte, error) {
		obj, _, err := codecs.UniversalDeserializer().Decode(data, nil, nil)
		if err != nil {
			return nil, fmt.Errorf("client-go can't read it: %w", err)
		}
		return json.Marshal(obj)
	}
	if !strings.Contains(contentType, "stream=watch") {
		return object(body)
	}
	var out []byte
	frames := protobuf.LengthDelimitedFramer.NewFrameReader(io.NopCloser(bytes.NewReader(body)))
	frame := make([]byte, len(body))
	for {
		n, err := frames.Read(frame)
		if err == io.EOF {
			return out, nil
		}
		if err != nil {
			return nil, err
		}
		var e metav1.WatchEvent
		if _, _, err := protobuf.NewRawSerializer(known, known).Decode(frame[:n], nil, &e); err != nil {
			return nil, fmt.Errorf("client-go can't read an event: %w", err)
		}
		data, err := object(e.Object.Raw)
		if err != nil {
			return nil, err
		}
		out = fmt.Appendf(out, "{\"type\":%q,\"object\":%s}\n", e.Type, data)
	}
}

// parse makes of JSON its value, of a stream of it the list of values, and of all else the text.
func parse(body []byte) any {
	var values []any
	d := json.NewDecoder(bytes.NewReader(body))
	for {
		var v any
		err := d.Decode(&v)
		if err == io.EOF {
			break
		}
		if err != nil {
			return string(body)
		}
		values = append(values, v)
	}
	switch len(values) {
	case 0:
		return nil
	case 1:
		return values[0]
	}
	return values
}

// difference is one place in which two answers differ.
type difference struct {
	request, at string
	want, got   any
}

// place is the request and the place in its answer.
func (d difference) place() string { return d.request + ": " + d.at }

func (d difference) String() string {
	return fmt.Sprintf("%s: %s: kube-apiserver %s, Keelson %s", d.request, d.at, text(d.want), text(d.got))
}

func text(v any) string {
	if v == nil {
		return "nothing"
	}
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Sprint(v)
	}
	return string(b)
}

// compare collects the differences between two values.
func compare(name, at string, want, got any, found *[]difference) {
	switch w := want.(type) {
	case map[string]any:
		g, ok := got.(map[string]any)
		if !ok {
			break
		}
		for k := range w {
			compare(name, at+"."+k, w[k], g[k], found)
		}
		for k := range g {
			if _, ok := w[k]; !ok {
				*found = append(*found, difference{name, at + "." + k, nil, g[k]})
			}
		}
		return
	case []any:
		g, ok := got.([]any)
		if !ok || len(g) != len(w) {
			break
		}
		if strings.HasSuffix(at, ".managedFields") { // in the order of their seconds
			w, g = byManager(w), byManager(g)
		}
		for i := range w {
			compare(name, fmt.Sprintf("%s[%d]", at, i), w[i], g[i], found)
		}
		return
	}
	if !reflect.DeepEqual(want, got) {
		*found = append(*found, difference{name, at, want, got})
	}
}

// byManager sorts entries of managedFields by who has written what.
func byManager(entries []any) []any {
	return slices.SortedStableFunc(slices.Values(entries), func(a, b any) int { return strings.Compare(ownerOf(a), ownerOf(b)) })
}
