package wire

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"reflect"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilnet "k8s.io/apimachinery/pkg/util/net"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/host/footprint"
)

// maxTransaction is how many requests one transaction may have.
const maxTransaction = 500

// maxTransactionCost bounds the sum over those requests. It is enough for one update of the largest object.
const maxTransactionCost = 2 * footprint.MaxCost

// transaction answers a client.Transaction. Each request takes the way that it would take by itself, up to the point where the client would
// carry it; then all are carried together, and each goes on with its answer. The right to send a transaction is the right to send what is in it.
// sender may act as another user.
func (h *Handler) transaction(w *response, r *http.Request, sender, user authn.User) error {
	if r.Method != http.MethodPost {
		return methodNotAllowed()
	}
	transactor, ok := h.cfg.Client(user).(client.Transactor)
	if !ok {
		return notFound()
	}
	f, err := negotiate(r, want{})
	if err != nil {
		return err
	}
	r, w.hold = h.withBudget(r, user)
	defer w.hold.Close()
	data, err := readBody(w, r)
	if err != nil {
		return err
	}
	var sent client.Transaction
	if err = h.goTypes.admitJSON(r.Context(), data, reflect.TypeOf(sent)); err == nil {
		d := json.NewDecoder(bytes.NewReader(data))
		d.DisallowUnknownFields()
		err = d.Decode(&sent)
	}
	switch {
	case err != nil:
		return badBody("the body is no transaction in JSON", err)
	case len(sent.Requests) > maxTransaction:
		return apierrors.NewBadRequest(fmt.Sprintf("the transaction has %d requests, may have %d", len(sent.Requests), maxTransaction))
	}
	ticket, err := h.turn(r.Context(), w, authz.Attributes{User: user, Verb: "post", Path: r.URL.Path}, len(sent.Requests))
	if err != nil {
		return err
	}
	defer ticket.Release()
	ctx, cancel := context.WithTimeout(r.Context(), h.longest())
	defer cancel()

	w.hold.Limit(maxTransactionCost)
	parts, reqs := make([]*part, len(sent.Requests)), make([]*client.Request, len(sent.Requests))
	refuse := func(err error) error {
		for _, p := range parts {
			if p != nil {
				p.refused = err
			}
		}
		return err
	}
	for i := range sent.Requests {
		p := &part{sender: sender, as: r.Header.Get("Impersonate-User") != "", header: http.Header{headerAuditID: w.Header()[headerAuditID]}, refused: errGivenUp}
		next, stop := iter.Pull(h.take(p, r.WithContext(ctx), user, &sent.Requests[i]))
		defer stop()
		if reqs[i], ok = next(); !ok {
			return refuse(inFull(fmt.Errorf("request %d of the transaction: %w", i, p.err)))
		}
		p.resume = next
		parts[i] = p
	}
	answers, err := transactor.Transact(ctx, reqs...)
	if err != nil {
		return refuse(inFull(err))
	}
	out := client.TransactionAnswer{Kind: "TransactionAnswer", Answers: make([]client.PartAnswer, len(parts))}
	for i, p := range parts {
		p.answer = answers[i]
		p.resume()
		out.Answers[i] = client.PartAnswer{Code: p.code, Warnings: p.warnings(), Body: p.body.Bytes()}
	}
	if data, err = json.Marshal(&out); err != nil {
		return err
	}
	return h.writeEncoded(w, r, http.StatusOK, f, data)
}

// errGivenUp is what a request hears whose transaction has made the server panic.
var errGivenUp = errors.New("the transaction was given up")

// inFull is err as a Status that says all of its text, and not only that of the Status within.
func inFull(err error) error {
	s := statusOf(err)
	s.Message = err.Error()
	full := error(&apierrors.StatusError{ErrStatus: s})
	if warned := (*client.WarnedError)(nil); errors.As(err, &warned) {
		full = &client.WarnedError{Err: full, Warnings: warned.Warnings}
	}
	return full
}

// part is one request of a transaction: where its answer is written, and the client that carries it.
type part struct {
	hand    func(*client.Request) bool // gives the request to the transaction; true when there is an answer, false when it was refused
	resume  func() (*client.Request, bool)
	answer  *client.Response
	refused error // why there is no answer
	err     error // what ended the request before it was given away
	sender  authn.User
	as      bool // the sender acts as another user

	header http.Header
	code   int
	body   bytes.Buffer
}

func (p *part) Header() http.Header         { return p.header }
func (p *part) WriteHeader(code int)        { p.code = code }
func (p *part) Write(b []byte) (int, error) { return p.body.Write(b) }

// Do implements client.Client.
func (p *part) Do(_ context.Context, req *client.Request) (*client.Response, error) {
	if !p.hand(req) {
		return nil, p.refused
	}
	return p.answer, nil
}

// Watch implements client.Client. Nothing that is written watches.
func (p *part) Watch(context.Context, *client.Request) (client.Watcher, error) {
	return nil, methodNotAllowed()
}

func (p *part) warnings() (out []string) {
	parsed, _ := utilnet.ParseWarningHeaders(p.header["Warning"]) // our own
	for _, w := range parsed {
		out = append(out, w.Text)
	}
	return out
}

// take begins a request, gives what it wants to the transaction, and ends it when it is resumed. outer is the transaction's.
func (h *Handler) take(p *part, outer *http.Request, user authn.User, sent *client.PartRequest) iter.Seq[*client.Request] {
	return func(yield func(*client.Request) bool) {
		p.hand = yield
		u, err := url.ParseRequestURI(sent.Path)
		if err != nil || u.Host != "" {
			p.err = apierrors.NewBadRequest(fmt.Sprintf("path: %q, want that of an object or of a kind's objects, such as /api/v1/namespaces/default/pods", sent.Path))
			return
		}
		r := outer.Clone(outer.Context())
		r.Method, r.URL, r.RequestURI, r.Body, r.ContentLength = sent.Method, u, sent.Path, io.NopCloser(bytes.NewReader(sent.Body)), int64(len(sent.Body))
		r.Header = http.Header{"Accept": {mediaJSON}, "Content-Type": {mediaJSON}, "User-Agent": outer.Header["User-Agent"]}
		if sent.ContentType != "" {
			r.Header.Set("Content-Type", sent.ContentType)
		}
		w := &response{ResponseWriter: p, part: p}
		defer w.recorded()
		if p.err = h.write(w, r, user); p.err != nil {
			h.fail(w, r, p.err)
		}
	}
}

// write carries out a request of a transaction.
func (h *Handler) write(w *response, r *http.Request, user authn.User) error {
	segments, err := split(r.URL)
	if err != nil {
		return err
	}
	path, ok := parseResource(segments)
	switch r.Method {
	case http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete:
		_, asks := h.reviews[schema.GroupResource{Group: path.group, Resource: path.resource}]
		ok = ok && !asks && !path.watch && !streams(path.subresource)
	default:
		ok = false
	}
	if !ok {
		return apierrors.NewBadRequest(fmt.Sprintf("%s %s: a transaction can POST, PUT, PATCH and DELETE objects", r.Method, r.URL.Path))
	}
	if v := (schema.GroupVersion{Group: path.group, Version: path.version}); h.served.Load().delegate(v) != nil {
		return apierrors.NewBadRequest(fmt.Sprintf("another API server has %s: its objects can't be in a transaction", v))
	}
	if h.cfg.Audit != nil {
		h.audit(w, r, segments, w.part.sender, nil)
		if w.part.as {
			w.record.Impersonated(user)
		}
		r = r.WithContext(audit.With(r.Context(), w.record))
	}
	return h.resource(w, r, user, path)
}
