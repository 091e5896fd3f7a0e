package footprint

import (
	"bytes"
	"cmp"
	"reflect"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// scanDepth is where a scan gives up. No decoder goes deeper.
const scanDepth = 10_100

// JSON estimates a JSON document that is decoded into a Go type. A nil type stands for maps and lists.
func (t *Types) JSON(data []byte, into reflect.Type) Size {
	s := scan{types: t}
	s.json(data, t.shapeOf(into), 0)
	return s.Size
}

// scan is one pass over a document.
type scan struct {
	Size

	types *Types
	skims bool // see Types.Rescanned
}

// container is an object or a list that is open.
type container struct {
	shape      *shape // nil if it is decoded into a map[string]any or a []any
	next       member // the target of the next value
	start      int
	depth      int
	length     int
	structures int
	list       bool
	wantsKey   bool
	merged     bool
	validated  bool
	untyped    bool // it is, or is also, decoded into maps and lists
}

// json adds a document whose root is at a depth. It keeps its own stack, which costs far less than recursion.
func (s *scan) json(data []byte, root *shape, depth int) {
	s.text += int64(len(data))
	var shallow [16]container
	open := append(shallow[:0], container{next: member{shape: root}, depth: depth})
	for i := 0; i < len(data); i++ {
		in := &open[len(open)-1]
		switch c := data[i]; c {
		case ' ', '\t', '\r', '\n':
			s.text-- // an object is encoded without it
			s.work++
		case ':':
		case ',':
			in.wantsKey = !in.list
		case '{', '[':
			if len(open) > scanDepth {
				return
			}
			open = append(open, s.enter(in, i, c == '['))
		case '}', ']':
			if len(open) == 1 {
				return
			}
			s.leave(in, i)
			open = open[:len(open)-1]
		case '"':
			end := stringEnd(data, i)
			if end == len(data) {
				return
			}
			s.text += escapes(data[i:end])
			if in.wantsKey {
				s.key(in, data[i:end+1])
			} else {
				s.scalar(in, data[i+1:end], stringBox+int64(end-i))
			}
			i = end
		default:
			start := i
			for i+1 < len(data) && !endsLiteral(data[i+1]) {
				i++
			}
			s.scalar(in, data[start:i+1], numberBox)
		}
	}
}

// stringEnd returns the position of the quote that closes the one at start, or len(data).
func stringEnd(data []byte, start int) int {
	for i := start + 1; i < len(data); i++ {
		switch data[i] {
		case '\\':
			i++
		case '"':
			return i
		}
	}
	return len(data)
}

func endsLiteral(c byte) bool { return c <= ' ' || c == ',' || c == ']' || c == '}' }

// key counts a key of an object, and looks up what its value is decoded into.
func (s *scan) key(in *container, quoted []byte) {
	in.wantsKey = false
	in.length++
	known := false
	switch {
	case in.shape == nil:
		in.next = member{}
		if isMetadata(quoted) { // A custom resource's metadata, and that of embedded resources, is also decoded into its Go type.
			in.next.shape = s.types.shapeOf(reflect.TypeFor[*metav1.ObjectMeta]())
		}
		s.work += fieldKeyCost(quoted)
	case in.shape.form == formMap:
		in.next = member{shape: in.shape.elem}
		s.entry(in.shape, in.length, in.validated)
		s.entryKey(quoted[1:len(quoted)-1], in.validated)
		known = true
	default:
		if in.next, known = in.shape.field(quoted); !known { // Patches keep it for a while, and it may be one of their directives.
			in.next.merged = true
		}
	}
	if known && !in.untyped {
		return
	}
	s.work += perKey
	s.Bytes += int64(len(quoted))
	if in.length == 1 {
		s.Bytes += mapGroup
	} else if in.length > 8 {
		s.Bytes += mapEntry
	}
}

// fieldKeyCost is the cost of the JSON in a key of managed fields, such as k:{"name":"a"}, beyond the few values that real ones have.
func fieldKeyCost(quoted []byte) int64 {
	const usualValues, perValue = 4, 400
	if first := quoted[1]; first != 'k' && first != 'v' && first != '\\' {
		return 0
	}
	if quoted[1] != '\\' && quoted[2] != ':' && quoted[2] != '\\' { // An escape may stand for either character of the prefix.
		return 0
	}
	values := 0
	for _, start := range []string{"{", "[", ",", `\u002`, `\u005`, `\u007`} {
		values += bytes.Count(quoted, []byte(start))
	}
	return perValue * int64(max(values-usualValues, 0))
}

// isMetadata decodes only a key with the one escape that can stand for a letter. Many keys of managed fields have others.
func isMetadata(quoted []byte) bool {
	return string(quoted) == `"metadata"` || (len(quoted) < 64 && bytes.Contains(quoted, []byte(`\u`)) && unquote(quoted) == "metadata")
}

// entry counts the nth entry of a Go map.
func (s *scan) entry(of *shape, nth int, validated bool) {
	const largestInline, pointer = 128, 8
	slot := of.elem.slot()
	if slot > largestInline {
		s.Bytes += slot
		slot = pointer
	}
	slot += stringBox
	if nth == 1 {
		s.Bytes += mapHeader + 8*slot
	} else if nth > 8 {
		s.Bytes += 2 * slot
	}
	s.work += perKey
	if validated {
		s.work += perValidated
	}
	if validated && of.elem != nil && of.elem.form == formQuantity { // A limit is also a request, and each has many rules.
		s.work += 2 * perValidated
	}
}

// entryKey counts the key of an entry. A key with a prefix or unusual characters may have an error for each of its parts.
func (s *scan) entryKey(key []byte, validated bool) {
	s.Bytes += int64(len(key))
	if validated && slices.ContainsFunc(key, func(c byte) bool { return !isWord(c) && c != '-' && c != '.' }) {
		s.work += perValidated
	}
}

// value counts the place of the next value in its container, and returns the shape that the value is decoded into.
func (s *scan) value(in *container) *shape {
	s.Indentation += 2 * int64(in.depth)
	if in.list {
		in.length++
		s.item(in.next.shape, in.validated)
	}
	of, allocated := in.next.shape.target()
	s.Bytes += allocated
	return of
}

// item counts an item of a list.
func (s *scan) item(of *shape, validated bool) {
	s.Bytes += of.slot()
	if validated {
		s.work += perValidated
	}
}

// scalar counts a string or a literal, which takes boxed bytes in an unstructured object.
func (s *scan) scalar(in *container, text []byte, boxed int64) {
	of := s.value(in)
	if of != nil && of.form == formQuantity && s.rejected == nil {
		if bytes.ContainsRune(text, '\\') { // an apply decodes the escapes
			s.rejected = checkStoredQuantity([]byte(unquote(slices.Concat([]byte(`"`), text, []byte(`"`)))))
		} else {
			s.rejected = checkStoredQuantity(text)
		}
	}
	if of == nil || in.untyped || of.form == formRaw {
		s.Bytes += boxed
	} else if of.form != formScalar && of.form != formFloat {
		s.Bytes += int64(len(text))
	}
}

// enter opens an object or a list. One that does not fit its Go type counts as unstructured, which is how a patch decodes it.
func (s *scan) enter(in *container, at int, list bool) container {
	in.structures++
	c := container{start: at, depth: in.depth + 1, list: list, wantsKey: !list, merged: in.next.merged}
	of := s.value(in)
	if of != nil && of.form == formFieldSet && in.depth < MaxDepth/100 {
		c.depth = 0 // The managed fields of an object mirror it, and must not keep it from reaching MaxDepth.
	}
	if of != nil && of.form == formUnion {
		variant := of.object
		if list {
			variant = of.list
		}
		var allocated int64
		of, allocated = variant.target()
		s.Bytes += allocated
	}
	switch {
	case of == nil:
	case list && of.form == formList:
		c.shape, c.next.shape = of, of.elem
	case !list && (of.form == formMap || of.form == formStruct):
		c.shape = of
	}
	c.validated = c.shape != nil && (in.validated || c.shape.validated)
	if c.untyped = in.untyped || c.shape == nil; c.untyped && list {
		s.Bytes += listBox
	} else if c.untyped {
		s.Bytes += mapHeader
	}
	s.Depth = max(s.Depth, c.depth)
	return c
}

func (s *scan) leave(c *container, at int) {
	s.nested += int64(at - c.start)
	if !c.list {
		return
	}
	s.Longest = max(s.Longest, c.length)
	s.structures = max(s.structures, c.structures)
	if c.merged {
		s.Merges.Lists++
		s.Merges.Items += c.length
		s.Merges.Longest = max(s.Merges.Longest, c.length)
	}
}

// unreadable notes the first reason why clients could not read the object as JSON.
func (s *scan) unreadable(err error) { s.Unreadable = cmp.Or(s.Unreadable, err) }
