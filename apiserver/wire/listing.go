package wire

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	yamlconv "sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/table"
	"github.com/keelson-dev/keelson/internal/conn/shares"
)

const (
	flushAt     = 64 << 10 // bytes that are collected before they are sent
	maxPooled   = 1 << 20  // larger buffers are left to the collector
	memberItems = 256      // at most in one compressed member
	memberEvery = 64       // on average
	memberBytes = 1 << 20  // of its objects, as stored, from which on it ends: who sends it holds it in memory
)

// listing is a list on its way out: what comes before the items, between them and after them.
type listing struct {
	media           string
	head, sep, tail []byte
	items           []kind.Instance
	forms           func(i int) *client.Forms              // of an item, or nil
	append          func(to []byte, i int) ([]byte, error) // writes an item

	kind  *kind.Kind
	share string // names the form, of which compressed members serve other lists
	// told writes what an item says beside its object at this second; nil when that is nothing.
	told   func(to []byte, i int) ([]byte, error)
	second int64
}

// writeList answers with a list.
func (h *Handler) writeList(w http.ResponseWriter, r *http.Request, f form, k *kind.Kind, resp *client.Response) error {
	meta := metav1.ListMeta{
		ResourceVersion: client.FormatRevision(resp.Revision), Continue: resp.Continue, RemainingItemCount: resp.Remaining,
	}
	recordOf(w).ListedWith(k, resp.Items, meta)
	if err := reserve(w, r); err != nil {
		return err
	}
	forms := func(i int) *client.Forms {
		if i < len(resp.ItemForms) {
			return resp.ItemForms[i]
		}
		return nil
	}
	l := listing{media: f.media, items: resp.Items, forms: forms, kind: k, share: string(f.as) + f.version + " " + f.media}
	var err error
	switch {
	case f.as == asTable:
		err = h.tableListing(&l, r, f, meta, forms)
	case f.media == mediaProtobuf:
		err = h.protobufListing(&l, f, meta, forms)
	default:
		err = h.jsonListing(&l, f, meta, forms)
	}
	if err != nil {
		return err
	}
	if f.media == mediaYAML || f.pretty {
		if err := h.forPeople(r.Context(), &l, f); err != nil {
			return err
		}
	}
	return h.stream(w, r, &l)
}

// forPeople makes a list in JSON one in YAML, or with line breaks, item by item: a list for people is no smaller than others.
func (h *Handler) forPeople(ctx context.Context, l *listing, f form) error {
	empty := append(slices.Clip(l.head), "]}"...)
	write := func(to, item []byte) ([]byte, error) {
		if !indentable(item) {
			return append(to, item...), nil
		}
		out := bytes.NewBuffer(append(to, "\n    "...))
		err := json.Indent(out, item, "    ", "  ")
		return out.Bytes(), err
	}
	if f.media == mediaYAML {
		whole, err := yamlconv.JSONToYAML(empty)
		if err != nil {
			return fmt.Errorf("encode list of %s: %w", l.kind, err)
		}
		l.head, l.sep, l.tail = whole, nil, nil
		for _, name := range []string{"items", "rows"} {
			if head, tail, ok := bytes.Cut(whole, []byte("\n"+name+": []\n")); ok && len(l.items) > 0 {
				l.head, l.tail = fmt.Appendf(slices.Clip(head), "\n%s:\n", name), tail
			}
		}
		write = func(to, item []byte) ([]byte, error) {
			one, ok, err := toYAML(ctx, fmt.Appendf(nil, "[%s]", item))
			if err == nil && !ok {
				return fmt.Appendf(to, "- %s\n", item), nil
			}
			return append(to, one...), err
		}
	} else {
		l.head, l.tail = bytes.TrimSuffix(indented(empty), []byte("]\n}")), []byte("]\n}")
		if len(l.items) > 0 {
			l.tail = []byte("\n  ]\n}")
		}
		l.share += " pretty"
	}
	plain := l.append
	l.append = func(to []byte, i int) ([]byte, error) {
		item, err := plain(h.buffers.get(), i)
		defer func() { h.buffers.put(item) }()
		if err != nil {
			return to, err
		}
		return write(to, item)
	}
	return nil
}

// next writes an item and what separates it from the one before.
func (l *listing) next(to []byte, i int) ([]byte, error) {
	if i > 0 {
		to = append(to, l.sep...)
	}
	return l.append(to, i)
}

func (h *Handler) jsonListing(l *listing, f form, meta metav1.ListMeta, forms func(int) *client.Forms) error {
	of := metav1.TypeMeta{APIVersion: l.kind.APIVersion(), Kind: l.kind.ListName}
	if f.as == asPartials {
		of = metav1.TypeMeta{APIVersion: metaVersion(f.version), Kind: string(asPartials)}
	}
	var about any = meta
	if f.as == whole && l.kind.IsDynamic() { // the lists of custom resources always have it, upstream
		about = struct {
			metav1.ListMeta `json:",inline"`
			Continue        string `json:"continue"`
		}{meta, meta.Continue}
	}
	head, err := json.Marshal(struct {
		metav1.TypeMeta `json:",inline"`
		Metadata        any `json:"metadata"`
	}{of, about})
	if err != nil {
		return fmt.Errorf("encode list of %s: %w", l.kind, err)
	}
	l.head = append(bytes.TrimSuffix(head, []byte("}")), `,"items":[`...)
	l.sep, l.tail = []byte(","), []byte("]}\n")
	var named []byte // what the items of a built-in kind begin with alone and not in a list, which says it for all
	if l.kind.Protobuf() {
		named = fmt.Appendf(nil, `{"kind":%q,"apiVersion":%q,`, l.kind.Name, l.kind.APIVersion())
	}
	l.append = func(to []byte, i int) ([]byte, error) {
		if f.as == asPartials {
			data, err := h.forms.metadataJSON(l.items[i], forms(i), f.version)
			return append(to, data...), err
		}
		data, err := h.forms.json(l.kind, l.items[i], forms(i))
		if rest, ok := bytes.CutPrefix(data, named); ok && named != nil {
			to, data = append(to, '{'), rest
		}
		return append(to, data...), err
	}
	return nil
}

// tableListing is a Table. The objects of its rows are kept, the cells are made each time, because they tell ages: most of them say the
// same for a minute or longer.
func (h *Handler) tableListing(l *listing, r *http.Request, f form, meta metav1.ListMeta, forms func(int) *client.Forms) error {
	rows, err := h.newRows(r, l.kind, f.version)
	if err != nil {
		return err
	}
	t := metav1.Table{
		TypeMeta: metav1.TypeMeta{APIVersion: metaVersion(f.version), Kind: string(asTable)}, ListMeta: meta,
		ColumnDefinitions: table.Definitions(l.kind), Rows: []metav1.TableRow{},
	}
	head, err := json.Marshal(t)
	if err != nil {
		return fmt.Errorf("encode table of %s: %w", l.kind, err)
	}
	l.head, l.sep, l.tail = bytes.TrimSuffix(head, []byte("]}")), []byte(","), []byte("]}\n")
	l.share += " " + string(rows.include)
	l.second = rows.now.Unix()
	l.told = func(to []byte, i int) ([]byte, error) { return rows.cells(to, l.items[i]) }
	l.append = func(to []byte, i int) ([]byte, error) { return rows.append(to, l.items[i], forms(i)) }
	return nil
}

// steady is the age from which on an object's is told in minutes, see duration.HumanDuration.
const steady = 10 * time.Minute

// young reports whether one of some items says something else each second.
func (l *listing) young(from, to int) bool {
	return slices.ContainsFunc(l.items[from:to], func(obj kind.Instance) bool {
		return l.second-obj.GetCreationTimestamp().Unix() < int64(steady/time.Second)
	})
}

// protobufListing is a list in protobuf. All lists of k8s.io/api are alike: field 1 is the ListMeta, field 2 the items.
func (h *Handler) protobufListing(l *listing, f form, meta metav1.ListMeta, forms func(int) *client.Forms) error {
	outer, err := newEnvelope(l.kind.APIVersion(), l.kind.ListName)
	if f.as == asPartials {
		outer, err = newEnvelope(metaVersion(f.version), string(asPartials))
	}
	if err != nil {
		return err
	}
	var inner *envelope
	if l.kind.Protobuf() {
		if inner, err = newEnvelope(l.kind.APIVersion(), l.kind.Name); err != nil {
			return err
		}
	}
	var room []byte
	item := func(i int) (message, error) {
		if f.as == asPartials {
			return h.metadataProtobuf(inner, l.kind, l.items[i], forms(i), &room)
		}
		return h.forms.protobuf(inner, l.kind, l.items[i], forms(i), &room)
	}
	data, err := meta.Marshal()
	if err != nil {
		return fmt.Errorf("encode list of %s: %w", l.kind, err)
	}
	size := field(len(data)) // the envelope says how long the list is before it begins
	for i := range l.items {
		noted := forms(i).Note(client.NoteSize)
		if noted != nil && f.as == whole {
			if n := noted.Load(); n > 0 {
				size += field(int(n))
				continue
			}
		}
		m, err := item(i)
		if err != nil {
			return err
		}
		if size += field(m.size()); noted != nil && f.as == whole {
			noted.Store(uint32(m.size()))
		}
	}
	l.head = append(tagged(outer.begin(nil, size), tagMetadata, len(data)), data...)
	l.tail = outer.tail
	l.append = func(to []byte, i int) ([]byte, error) {
		m, err := item(i)
		return m.append(tagged(to, tagItem, m.size())), err
	}
	return nil
}

// metadataProtobuf is the message of a PartialObjectMetadata, out of the object's stored bytes where it can be.
func (h *Handler) metadataProtobuf(e *envelope, k *kind.Kind, obj kind.Instance, of *client.Forms, room *[]byte) (message, error) {
	if e != nil && of != nil {
		m, err := h.forms.protobuf(e, k, obj, of, room)
		if err != nil || m.version != "" {
			m.rest = nil
			return m, err
		}
	}
	return metadataMessage(obj)
}

// stream sends a list piece by piece, so that it never is in memory as a whole. A short one goes out at once, with its length.
func (h *Handler) stream(w http.ResponseWriter, r *http.Request, l *listing) error {
	buf := h.buffers.get()
	defer func() { h.buffers.put(buf) }()
	buf = append(buf, l.head...)
	var err error
	i := 0
	for ; i < len(l.items) && len(buf) <= gzipFrom; i++ {
		if buf, err = l.next(buf, i); err != nil {
			return err
		}
	}
	if i == len(l.items) {
		buf = append(buf, l.tail...)
		return h.send(w, r, http.StatusOK, l.media, buf)
	}
	out := newOutlet(w)
	out.claim, out.held = claimOf(w), listMemory
	defer out.asWhole()()
	header := w.Header()
	header.Set("Content-Type", l.media)
	if !acceptsGzip(r) {
		w.WriteHeader(http.StatusOK)
		for ; i < len(l.items); i++ {
			if len(buf) > flushAt {
				if err := out.write(buf); err != nil {
					return nil // the client is gone
				}
				buf = buf[:0]
			}
			if buf, err = l.next(buf, i); err != nil {
				return err
			}
		}
		buf = append(buf, l.tail...)
		_ = out.write(buf)
		return nil
	}
	header.Set("Content-Encoding", "gzip")
	header.Add("Vary", "Accept-Encoding")
	w.WriteHeader(http.StatusOK)
	scratch := buf
	buf = nil
	return h.sendMembers(context.WithoutCancel(r.Context()), out, l, scratch) // the request's timeout is not for a slow client
}

// writePiece is what a client has to take in writeTimeout, of a response or of an event that is longer.
const writePiece = 128 << 10

// outlet writes to a client that may be slow. One that takes no writePiece in writeTimeout is given up. The connection has a deadline only
// then: one that is set before each write would end a stream that is quiet afterwards.
type outlet struct {
	w        http.ResponseWriter
	control  *http.ResponseController
	patience *time.Timer // runs while something is written
	whole    bool        // it runs on between writes
	taken    int         // bytes since it was set

	claim *shares.Claim // is charged for what is written; may be nil
	held  int           // bytes that the response holds in addition
}

func newOutlet(w http.ResponseWriter) *outlet {
	o := &outlet{w: w, control: http.NewResponseController(w)}
	o.patience = time.AfterFunc(writeTimeout, func() { _ = o.control.SetWriteDeadline(time.Now().Add(-time.Second)) })
	o.patience.Stop()
	return o
}

// asWhole counts all that is written until end is called as one write, so that some bytes now and then are not enough. A response
// that takes longer than writeTimeout gives its seats back.
func (o *outlet) asWhole() (end func()) {
	o.whole = true
	o.patience.Reset(writeTimeout)
	var ticket *flow.Ticket
	if rw, ok := o.w.(*response); ok {
		ticket = rw.ticket
	}
	seated := time.AfterFunc(writeTimeout, ticket.Release)
	return func() {
		o.patience.Stop()
		seated.Stop()
	}
}

func (o *outlet) Write(data []byte) (int, error) {
	if !o.whole {
		o.taken = 0
		o.patience.Reset(writeTimeout)
		defer o.patience.Stop()
	}
	written := 0
	for piece := range slices.Chunk(data, writePiece) {
		o.claim.Writing(o.held + cap(data))
		n, err := o.w.Write(piece)
		o.claim.Written()
		if written += n; err != nil {
			return written, err
		}
		if o.taken += n; o.taken >= writePiece {
			o.taken = 0
			o.patience.Reset(writeTimeout)
		}
	}
	return written, nil
}

func (o *outlet) write(data []byte) error {
	_, err := o.Write(data)
	return err
}

// flush sends what the server holds back.
func (o *outlet) flush() error {
	o.patience.Reset(writeTimeout)
	defer o.patience.Stop()
	return o.control.Flush()
}
