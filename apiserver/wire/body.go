package wire

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"
	kjsonmeta "k8s.io/apimachinery/pkg/runtime/serializer/json"
	kjson "sigs.k8s.io/json"
	yamlconv "sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver/internal/budget"
	"github.com/keelson-dev/keelson/apiserver/internal/mismatch"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/protoenvelope"
)

const maxBody = 3 << 20

// The values of the fieldValidation parameter.
const (
	validateStrict = metav1.FieldValidationStrict
	validateWarn   = metav1.FieldValidationWarn
	validateIgnore = metav1.FieldValidationIgnore
)

// bodyTimeout is how long a body may take to arrive: kube-apiserver's time-out of a request.
const bodyTimeout = time.Minute

// readBody reads a request's body, up to the limit and within bodyTimeout.
func readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	if enc := r.Header.Get("Content-Encoding"); enc != "" && !strings.EqualFold(enc, "identity") {
		return nil, unsupportedEncoding(enc)
	}
	tooLarge := apierrors.NewRequestEntityTooLargeError(fmt.Sprintf("limit is %d", maxBody))
	if r.ContentLength > maxBody {
		return nil, tooLarge
	}
	if r.Body == nil {
		return nil, nil
	}
	rw, ok := w.(*response)
	seated := ok && rw.ticket != nil
	var lends *time.Timer
	if seated {
		lends = time.AfterFunc(lingering, rw.ticket.Release)
	}
	var room []byte
	var hold *budget.Hold // nil for a part of a transaction, whose body has been received
	if ok {
		room, hold = rw.room, rw.hold
	}
	data, err := receive(r, hold, room)
	lent := seated && !lends.Stop()
	if isBusy(err) {
		return nil, err
	}
	if err != nil {
		var limit *http.MaxBytesError
		if errors.As(err, &limit) {
			return nil, tooLarge
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return nil, &apierrors.StatusError{ErrStatus: metav1.Status{
				Status: metav1.StatusFailure, Code: http.StatusRequestTimeout, Reason: metav1.StatusReasonTimeout,
				Message: fmt.Sprintf("the body did not arrive within %v", bodyTimeout),
			}}
		}
		return nil, apierrors.NewBadRequest("the body could not be read: " + err.Error())
	}
	if len(data) > maxBody {
		return nil, tooLarge
	}
	if r.ProtoMajor < 2 { // else the deadline is the stream's alone, does nothing once the body is there, and takes a message to lift
		_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	}
	if lent {
		return data, rw.sit(rw.enter)
	}
	return data, nil
}

// receive reads a body of at most maxBody+1 bytes once the budget has memory for it: into room if that is large enough.
func receive(r *http.Request, hold *budget.Hold, room []byte) ([]byte, error) {
	// The streams of an HTTP/2 connection share a flow-control window. Bodies that wait fill it and stall those that are being read.
	patience := budget.Patience
	if r.ProtoMajor >= 2 {
		patience = time.Second
	}
	steps := []int64{r.ContentLength}
	if r.ContentLength <= 0 && r.Body != http.NoBody { // The length is unknown, and most bodies are short.
		steps = []int64{4 << 10, 64 << 10, maxBody + 1}
	}
	data := room[:0]
	for _, size := range steps {
		if err := hold.Receive(r.Context(), size-int64(len(data)), patience); err != nil {
			return nil, err
		}
		data = slices.Grow(data, int(size)-len(data))
		for int64(len(data)) < size {
			n, err := r.Body.Read(data[len(data):size])
			data = data[:len(data)+n]
			switch {
			case errors.Is(err, io.EOF) && int64(len(data)) < r.ContentLength:
				return nil, io.ErrUnexpectedEOF
			case errors.Is(err, io.EOF):
				return data, nil
			case err != nil:
				return nil, err
			}
		}
	}
	return data, nil
}

// limitBody makes a body that does not come fail to be read. It is done before anything is known about the request, because a
// server reads what is left of a body also after it has refused it.
func limitBody(w http.ResponseWriter, r *http.Request) {
	if r.ContentLength != 0 {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(bodyTimeout)) // not every connection has deadlines
	}
}

// strangerTimeout is how long those may take to send what is left of a body, and to take their answer, who showed no credentials.
const strangerTimeout = 10 * time.Second

// hurry bounds how long a stranger still holds the connection: there is a limited number of them.
func hurry(w http.ResponseWriter, r *http.Request) {
	control, at := http.NewResponseController(w), time.Now().Add(strangerTimeout)
	_ = control.SetWriteDeadline(at)
	if r.ContentLength != 0 {
		_ = control.SetReadDeadline(at)
	}
}

func unsupportedEncoding(encoding string) error {
	return &apierrors.StatusError{ErrStatus: metav1.Status{
		Status: metav1.StatusFailure, Code: http.StatusUnsupportedMediaType, Reason: metav1.StatusReasonUnsupportedMediaType,
		Message: fmt.Sprintf("the body of the request is encoded as %q, and only identity is accepted", shorten(encoding, maxCauseMessage)),
	}}
}

// bodyMedia is the media type of a request's body; none means JSON.
func bodyMedia(r *http.Request) (string, error) {
	header := r.Header.Get("Content-Type")
	if header == "" {
		return mediaJSON, nil
	}
	media, _, err := mime.ParseMediaType(header)
	if err != nil {
		return "", unsupportedMedia(mediaJSON, mediaYAML, mediaProtobuf)
	}
	switch media {
	case "application/x-yaml", "text/yaml":
		return mediaYAML, nil
	}
	return media, nil
}

// fieldValidation reads the parameter; the default on the wire is Warn.
func fieldValidation(r *http.Request) (string, error) {
	switch v := r.URL.Query().Get("fieldValidation"); v {
	case "":
		return validateWarn, nil
	case validateStrict, validateWarn, validateIgnore:
		return v, nil
	default:
		return "", apierrors.NewBadRequest(fmt.Sprintf("fieldValidation %q: want Strict, Warn or Ignore", v))
	}
}

// decodeObject reads the object that a create or an update writes. Problems of strict decoding are an error or
// warnings, as validation says.
func (g *goTypes) decodeObject(w http.ResponseWriter, r *http.Request, k *kind.Kind, validation string) (kind.Instance, []string, error) {
	body, err := readBody(w, r)
	if err != nil {
		return nil, nil, err
	}
	media, err := bodyMedia(r)
	if err != nil {
		return nil, nil, err
	}
	return g.decode(r.Context(), body, media, k, "", validation)
}

// decode reads an object, which is sent for a subresource or, when that is empty, for itself.
func (g *goTypes) decode(
	ctx context.Context, body []byte, media string, k *kind.Kind, subresource, validation string,
) (kind.Instance, []string, error) {
	data := body
	var problems []error
	switch media {
	case mediaJSON:
	case mediaYAML:
		var duplicate, err error
		if data, duplicate, err = fromYAML(ctx, body, validation != validateIgnore); err != nil {
			return nil, nil, unrecognized(k, body, err)
		}
		if duplicate != nil {
			problems = append(problems, duplicate)
		}
	case mediaProtobuf:
		obj, err := g.decodeProtobuf(ctx, k, data)
		return obj, nil, err
	default:
		return nil, nil, unsupportedMedia(mediaJSON, mediaYAML, mediaProtobuf)
	}
	if err := g.admitJSON(ctx, data, k.GoType()); err != nil {
		return nil, nil, unrecognized(k, body, err)
	}
	obj, err := k.DecodeRequest(data, validation != validateIgnore)
	if wrong, ok := errors.AsType[*mismatch.Error](err); ok {
		return nil, nil, apierrors.NewInvalid(k.GroupVersionKind().GroupKind(), wrong.Name, wrong.Fields)
	}
	var strict *kind.StrictError
	if err != nil && !errors.As(err, &strict) {
		said, unread := kjsonmeta.DefaultMetaFactory.Interpret(data)
		if unread != nil {
			return nil, nil, unrecognized(k, body, unread)
		}
		return nil, nil, badObject(k, *said, err)
	}
	if strict != nil {
		problems = append(problems, strict.Problems...)
	}
	var texts []string
	if validation != validateIgnore {
		for _, p := range problems {
			texts = append(texts, p.Error())
		}
	}
	if validation == validateStrict && len(texts) > 0 {
		return nil, nil, badObject(k, k.GroupVersionKind(), fmt.Errorf("strict decoding error: %s", strings.Join(texts, ", ")))
	}
	if errs := k.Lacking(data, subresource); len(errs) > 0 { // The warnings may show that the field is only misspelled.
		return nil, texts, apierrors.NewInvalid(k.GroupVersionKind().GroupKind(), obj.GetName(), errs)
	}
	return obj, texts, nil
}

// fromYAML converts one YAML document. duplicate says that a key is there twice, of which the last one counts.
func fromYAML(ctx context.Context, data []byte, strict bool) (converted []byte, duplicate, err error) {
	if err := admitYAML(ctx, data); err != nil {
		return nil, nil, err
	}
	if strict {
		if converted, duplicate = yamlconv.YAMLToJSONStrict(data); duplicate == nil {
			return converted, nil, nil
		}
	}
	converted, err = yamlconv.YAMLToJSON(data)
	return converted, duplicate, err
}

func (g *goTypes) decodeProtobuf(ctx context.Context, k *kind.Kind, data []byte) (kind.Instance, error) {
	if !k.Protobuf() {
		return nil, unsupportedMedia(mediaJSON, mediaYAML)
	}
	raw, said, err := protoenvelope.Open(data)
	if err != nil {
		return nil, unrecognized(k, data, err)
	}
	if err := admit(ctx, g.sizes.Protobuf(raw, k.GoType())); err != nil {
		return nil, badObject(k, said, err)
	}
	obj, err := k.DecodeProtobuf(data)
	if err == nil {
		err = g.checkStrings(reflect.ValueOf(obj))
	}
	if err != nil {
		return nil, badObject(k, said, err)
	}
	return k.WithoutLaterFields(obj), nil
}

// badObject is the answer to a body that says which kind it is, and is not what it has to be. The words are upstream's, which names Go
// types when kinds differ.
func badObject(k *kind.Kind, said schema.GroupVersionKind, err error) error {
	if isBusy(err) {
		return err
	}
	if said.Kind = cmp.Or(said.Kind, k.Name); said.GroupVersion().Empty() {
		said.Group, said.Version = k.Group, k.Version
	}
	if errors.Is(err, kind.ErrWrongKind) {
		event := func(group, name string) bool { return name == "Event" && (group == "" || group == "events.k8s.io") }
		sameKind := said.GroupKind() == k.GroupVersionKind().GroupKind() || event(said.Group, said.Kind) && event(k.Group, k.Name)
		if sameKind && said.GroupVersion().String() != k.APIVersion() {
			return apierrors.NewBadRequest(fmt.Sprintf("the API version in the data (%s) does not match the expected API version (%s)", said.GroupVersion(), k.APIVersion()))
		}
		group, _, _ := strings.Cut(cmp.Or(k.Group, "core"), ".")
		err = fmt.Errorf("converting (%s.%s) to (%s.%s): unknown conversion", said.Version, said.Kind, group, k.Name)
	}
	text := err.Error()
	if _, cause, ok := strings.Cut(text, ": decode JSON: "); ok {
		text = cause // all else is said before it
	}
	return apierrors.NewBadRequest(fmt.Sprintf("%s in version %q cannot be handled as a %s: %s", said.Kind, said.Version, k.Name, text))
}

const maxSummary = 30 // bytes of a body that are quoted

// unrecognized is the answer to a body that can't be read far enough to know what it is.
func unrecognized(k *kind.Kind, body []byte, err error) error {
	if isBusy(err) {
		return err
	}
	summary, more := body, ""
	if len(body) > maxSummary {
		summary, more = body[:maxSummary], " ..."
	}
	text := "<empty>"
	switch {
	case len(body) == 0:
	case body[0] == '{' && utf8.Valid(summary):
		text = string(summary) + more
	default:
		text = hex.EncodeToString(summary) + more
	}
	return apierrors.NewBadRequest(fmt.Sprintf("the object provided is unrecognized (must be of type %s): %v (%s)", k.Name, err, text))
}

// decodeDeleteOptions reads delete options from the body or, without one, from the query.
func (g *goTypes) decodeDeleteOptions(w http.ResponseWriter, r *http.Request) (metav1.DeleteOptions, error) {
	var o metav1.DeleteOptions
	data, err := readBody(w, r)
	if err != nil {
		return o, err
	}
	if len(data) == 0 {
		q := r.URL.Query()
		if err := metav1.Convert_url_Values_To_v1_DeleteOptions(&q, &o, nil); err != nil {
			return o, apierrors.NewBadRequest(err.Error())
		}
		return o, checkDeleteOptions(&o)
	}
	media, err := bodyMedia(r)
	if err != nil {
		return o, err
	}
	switch media {
	case mediaProtobuf:
		raw, gvk, err := protoenvelope.Open(data)
		if err != nil {
			return o, apierrors.NewBadRequest("delete options: " + err.Error())
		}
		if gvk.Kind != "" && gvk.Kind != "DeleteOptions" {
			return o, apierrors.NewBadRequest(fmt.Sprintf("delete options: got a %s", gvk.Kind))
		}
		if err := admit(r.Context(), g.sizes.Protobuf(raw, reflect.TypeOf(o))); err != nil {
			return o, badBody("delete options", err)
		}
		if err := o.Unmarshal(raw); err != nil {
			return o, apierrors.NewBadRequest("delete options: " + err.Error())
		}
		recordDeleteOptions(w, &o)
		return o, checkDeleteOptions(&o)
	case mediaYAML:
		if data, _, err = fromYAML(r.Context(), data, false); err != nil {
			return o, badBody("delete options", err)
		}
	case mediaJSON:
	default:
		return o, unsupportedMedia(mediaJSON, mediaYAML, mediaProtobuf)
	}
	if err := g.admitJSON(r.Context(), data, reflect.TypeOf(o)); err != nil {
		return o, badBody("delete options", err)
	}
	if err := kjson.UnmarshalCaseSensitivePreserveInts(data, &o); err != nil {
		return o, apierrors.NewBadRequest("delete options: " + err.Error())
	}
	if o.Kind != "" && o.Kind != "DeleteOptions" {
		return o, apierrors.NewBadRequest(fmt.Sprintf("delete options: got a %s", o.Kind))
	}
	recordDeleteOptions(w, &o)
	return o, checkDeleteOptions(&o)
}

func checkDeleteOptions(o *metav1.DeleteOptions) error {
	if errs := validation.ValidateDeleteOptions(o); len(errs) > 0 {
		return apierrors.NewInvalid(schema.GroupKind{Group: metav1.GroupName, Kind: "DeleteOptions"}, "", errs)
	}
	return nil
}
