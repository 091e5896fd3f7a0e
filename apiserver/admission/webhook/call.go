package webhook

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"uuid"

	admissionv1 "k8s.io/api/admission/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/admission/review"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/apiserver/internal/hookbody"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	group = "admission.k8s.io/"

	// maxAnswer bounds a webhook's answer: a patch that replaces the largest object, in base64, and as much again.
	maxAnswer = 10 << 20
)

// failure says that a webhook could not be asked, or gave an answer that makes no sense: its failure policy decides.
type failure struct {
	webhook string
	err     error
}

func (f *failure) Error() string {
	return fmt.Sprintf("failed calling webhook %q: %v", f.webhook, f.err)
}

// Unwrap gives the reason.
func (f *failure) Unwrap() error { return f.err }

// question is what one webhook is asked about one request.
type question struct {
	webhook *webhook
	uid     types.UID
	version string
	body    []byte
}

// ask puts a request into words, for who sees the resource in version k.
func (w *webhook) ask(ctx context.Context, v *review.Review, k *kind.Kind) (*question, error) {
	q := &question{webhook: w, uid: types.UID(uuid.NewV4().String())}
	for _, version := range w.versions {
		if version == "v1" || version == "v1beta1" {
			q.version = version
			break
		}
	}
	if q.version == "" {
		return nil, &failure{w.name, errors.New("could not create admission objects: webhook does not accept known AdmissionReview versions (v1, v1beta1)")}
	}
	r, err := v.Describe(k)
	if err != nil {
		return nil, apierrors.NewInternalError(err)
	}
	obj, old, err := v.In(ctx, k)
	if err != nil {
		return nil, apierrors.NewInternalError(err)
	}
	sent := v.Sent(k)
	if obj != nil {
		if r.Object.Raw, err = sent.EncodeJSON(obj); err != nil {
			return nil, apierrors.NewInternalError(err)
		}
	}
	if old != nil {
		if r.OldObject.Raw, err = sent.EncodeJSON(old); err != nil {
			return nil, apierrors.NewInternalError(err)
		}
	}
	r.UID = q.uid
	q.body, err = json.Marshal(admissionv1.AdmissionReview{TypeMeta: metav1.TypeMeta{APIVersion: group + q.version, Kind: "AdmissionReview"}, Request: r})
	if err != nil {
		return nil, apierrors.NewInternalError(err)
	}
	return q, nil
}

// put sends the question and reads the answer. An error is a *failure, or ctx's.
func (q *question) put(ctx context.Context, calls *hook.Caller, mutating bool) (*admissionv1.AdmissionResponse, error) {
	w := q.webhook
	limited, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	data, err := calls.Post(limited, w.target, q.body, maxAnswer)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, &failure{w.name, fmt.Errorf("failed to call webhook: %w", err)}
	}
	var answer admissionv1.AdmissionReview // v1beta1 has the same form
	if err := hookbody.Decode(data, &answer); err != nil {
		return nil, &failure{w.name, fmt.Errorf("failed to call webhook: the answer is no AdmissionReview: %w", err)}
	}
	if err := q.check(&answer, mutating); err != nil {
		return nil, &failure{w.name, fmt.Errorf("received invalid webhook response: %w", err)}
	}
	return answer.Response, nil
}

// check holds an answer to what the version of the review asks for.
func (q *question) check(a *admissionv1.AdmissionReview, mutating bool) error {
	r := a.Response
	if r == nil {
		return errors.New("webhook response was absent")
	}
	if q.version == "v1beta1" { // which may leave out the type and the UID
		if a.APIVersion != "" && a.APIVersion != group+q.version || a.Kind != "" && a.Kind != "AdmissionReview" {
			return fmt.Errorf("expected webhook response of %s, Kind=AdmissionReview, got %v", group+q.version, a.GroupVersionKind())
		}
		if !mutating {
			r.Patch = nil
		}
		return nil
	}
	want := admissionv1.SchemeGroupVersion.WithKind("AdmissionReview")
	switch {
	case r.UID != q.uid:
		return fmt.Errorf("expected response.uid=%q, got %q", q.uid, r.UID)
	case a.GroupVersionKind() != want:
		return fmt.Errorf("expected webhook response of %v, got %v", want, a.GroupVersionKind())
	case !mutating && len(r.Patch) > 0:
		return errors.New("validating webhook may not return response.patch")
	case !mutating && r.PatchType != nil:
		return errors.New("validating webhook may not return response.patchType")
	case len(r.Patch) > 0 && r.PatchType == nil:
		return errors.New("webhook returned response.patch but not response.patchType")
	case len(r.Patch) == 0 && r.PatchType != nil:
		return errors.New("webhook returned response.patchType but not response.patch")
	case r.PatchType != nil && *r.PatchType == "":
		return errors.New(`webhook returned invalid response.patchType of ""`)
	case r.PatchType != nil && *r.PatchType != admissionv1.PatchTypeJSONPatch:
		return fmt.Errorf("unsupported patch type %q", *r.PatchType)
	}
	return nil
}

// denial is a webhook's refusal, as its own status, made to be one.
func (w *webhook) denial(result *metav1.Status) error {
	s := metav1.Status{}
	if result != nil {
		s = *result
	}
	s.Code = max(s.Code, http.StatusBadRequest)
	if s.Status == "" || s.Status == metav1.StatusSuccess {
		s.Status = metav1.StatusFailure
	}
	by := fmt.Sprintf("admission webhook %q denied the request", w.name)
	switch {
	case s.Message != "":
		s.Message = by + ": " + s.Message
	case s.Reason != "":
		s.Message = by + ": " + string(s.Reason)
	default:
		s.Message = by + " without explanation"
	}
	return &apierrors.StatusError{ErrStatus: s}
}
