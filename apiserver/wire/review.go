package wire

import (
	"context"
	"net/http"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/internal/objectmeta"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// review is a question that is asked by creating an object, which is answered and not stored.
type review struct {
	name   string
	local  bool // asked in a namespace
	empty  func() kind.Instance
	answer func(ctx context.Context, h *Handler, user authn.User, obj kind.Instance) error
}

func reviews() map[schema.GroupResource]review {
	return map[schema.GroupResource]review{
		{Group: "authentication.k8s.io", Resource: "selfsubjectreviews"}: {
			name: "SelfSubjectReview", empty: func() kind.Instance { return &authenticationv1.SelfSubjectReview{} }, answer: whoAmI,
		},
		{Group: "authentication.k8s.io", Resource: "tokenreviews"}: {
			name: "TokenReview", empty: func() kind.Instance { return &authenticationv1.TokenReview{} }, answer: whoseToken,
		},
		{Group: "authorization.k8s.io", Resource: "selfsubjectaccessreviews"}: {
			name: "SelfSubjectAccessReview", empty: func() kind.Instance { return &authorizationv1.SelfSubjectAccessReview{} }, answer: mayI,
		},
		{Group: "authorization.k8s.io", Resource: "subjectaccessreviews"}: {
			name: "SubjectAccessReview", empty: func() kind.Instance { return &authorizationv1.SubjectAccessReview{} }, answer: mayThey,
		},
		{Group: "authorization.k8s.io", Resource: "localsubjectaccessreviews"}: {
			name: "LocalSubjectAccessReview", local: true, empty: func() kind.Instance { return &authorizationv1.LocalSubjectAccessReview{} }, answer: mayTheyHere,
		},
		{Group: "authorization.k8s.io", Resource: "selfsubjectrulesreviews"}: {
			name: "SelfSubjectRulesReview", empty: func() kind.Instance { return &authorizationv1.SelfSubjectRulesReview{} }, answer: whatMayI,
		},
	}
}

// kind describes what is asked with.
func (rev review) kind(p resourcePath) (*kind.Kind, error) {
	k := &kind.Kind{Group: p.group, Version: p.version, Name: rev.name, Plural: p.resource, Namespaced: rev.local, New: rev.empty}
	return k, k.Complete()
}

// review answers a review.
func (h *Handler) review(w *response, r *http.Request, user authn.User, p resourcePath, rev review) error {
	if p.name != "" || (p.namespace != "") != rev.local {
		return notFound()
	}
	if r.Method != http.MethodPost {
		return methodNotAllowed()
	}
	if _, err := timeout(r.URL.Query()); err != nil {
		return err
	}
	a := authz.Attributes{User: user, Verb: "create", Group: p.group, Version: p.version, Resource: p.resource, Namespace: p.namespace}
	if err := w.sit(func() (*flow.Ticket, error) { return h.turn(r.Context(), w, a, 1) }); err != nil {
		return err
	}
	defer func() { w.ticket.Release() }()
	if err := h.allowed(r.Context(), a); err != nil {
		return err
	}
	k, err := rev.kind(p)
	if err != nil {
		return err
	}
	f, err := negotiate(r, want{protobuf: true, yaml: true, shapes: true})
	if err != nil {
		return err
	}
	options := metav1.CreateOptions{DryRun: r.URL.Query()["dryRun"], FieldManager: r.URL.Query().Get("fieldManager"), FieldValidation: r.URL.Query().Get("fieldValidation")}
	if errs := metav1validation.ValidateCreateOptions(&options); len(errs) > 0 {
		return apierrors.NewInvalid(schema.GroupKind{Group: metav1.GroupName, Kind: "CreateOptions"}, "", errs)
	}
	validation, err := fieldValidation(r)
	if err != nil {
		return err
	}
	obj, warnings, err := h.goTypes.decodeObject(w, r, k, validation)
	if err != nil {
		return err
	}
	if record := recordOf(w); record != nil {
		record.Sent(k, k.Copy(obj)) // it becomes the answer
	}
	warn(w, warnings)
	if ns := obj.GetNamespace(); rev.local && ns != "" && ns != p.namespace {
		return apierrors.NewBadRequest("the namespace of the provided object does not match the namespace sent on the request")
	}
	obj.SetNamespace(p.namespace)
	obj.SetUID("") // as in any create, a client cannot set this field or the following ones
	obj.SetSelfLink("")
	obj.SetCreationTimestamp(metav1.Time{})
	obj.SetDeletionTimestamp(nil)
	obj.SetDeletionGracePeriodSeconds(nil)
	warn(w, objectmeta.DropDuplicateOwners(obj, false))
	if err := rev.answer(r.Context(), h, user, obj); err != nil {
		return err
	}
	return h.writeObject(w, r, http.StatusCreated, f, k, obj, nil)
}

func whoAmI(_ context.Context, _ *Handler, user authn.User, obj kind.Instance) error {
	review := obj.(*authenticationv1.SelfSubjectReview)
	review.ObjectMeta = metav1.ObjectMeta{CreationTimestamp: metav1.Now().Rfc3339Copy()}
	review.Status = authenticationv1.SelfSubjectReviewStatus{UserInfo: user.Info()}
	return nil
}
