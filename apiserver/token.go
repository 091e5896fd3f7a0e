package apiserver

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/serviceaccount"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Bounds of a token's life, in seconds. Source: kube-apiserver.
const (
	defaultTokenSeconds = 3600
	minTokenSeconds     = 600
	maxTokenSeconds     = 1 << 32
)

// issueToken is the serviceaccounts/token subresource: it answers with a token, and stores nothing. The words are upstream's.
func (c *call) issueToken(ctx context.Context) (*client.Response, error) {
	asked, ok := c.req.Object.(*authenticationv1.TokenRequest)
	if !ok {
		return nil, badRequest("create serviceaccounts/token: the object is a %T, must be a *authentication/v1.TokenRequest", c.req.Object)
	}
	if c.req.Name == "" {
		return nil, badRequest("create serviceaccounts/token: the name of the service account is required")
	}
	req := asked.DeepCopy()
	req.TypeMeta = metav1.TypeMeta{APIVersion: authenticationv1.SchemeGroupVersion.String(), Kind: "TokenRequest"}
	req.Namespace = c.req.Namespace
	req.Spec.ExpirationSeconds = cmp.Or(req.Spec.ExpirationSeconds, new(int64(defaultTokenSeconds)))
	r := c.admissionRequest(client.Create, req, nil)
	c.owners(req, beforeAdmission)
	admitted, err := c.mutate(ctx, r) // before the default audiences: what a node may ask for depends on what it has asked for
	if err != nil {
		return nil, err
	}
	if req, ok = admitted.(*authenticationv1.TokenRequest); !ok {
		return nil, replaced(admitted)
	}
	if req.Name != "" && req.Name != c.req.Name {
		return nil, apierrors.NewInvalid(schema.GroupKind{Group: authenticationv1.GroupName, Kind: "TokenRequest"}, c.req.Name,
			field.ErrorList{field.Invalid(metadataPath.Child("name"), req.Name, "must match the service account name if specified")})
	}
	self := c.server.Client(authn.System("apiserver"))
	account, err := client.For(self, kind.ServiceAccount).Get(ctx, c.req.Namespace, c.req.Name)
	if err != nil {
		return nil, err
	}
	tokens := schema.GroupResource{Group: authenticationv1.GroupName, Resource: "TokenRequest"}
	if req.UID != "" && req.UID != account.UID {
		return nil, apierrors.NewConflict(tokens, account.Name,
			errors.New("the UID in the token request ("+string(req.UID)+") does not match the UID of the service account ("+string(account.UID)+")"))
	}
	req.Name, req.Namespace, req.UID, req.CreationTimestamp = account.Name, account.Namespace, account.UID, now()
	req.Status = authenticationv1.TokenRequestStatus{}
	if len(req.Spec.Audiences) == 0 {
		req.Spec.Audiences = c.server.tokens.Audiences()
	}
	req.Spec.ExpirationSeconds = cmp.Or(req.Spec.ExpirationSeconds, new(int64(defaultTokenSeconds))) // if admission has removed it
	if errs := validateTokenRequest(req); len(errs) > 0 {
		return nil, apierrors.NewInvalid(schema.GroupKind{Group: tokens.Group, Kind: tokens.Resource}, "", errs)
	}
	if err := c.validate(ctx, r); err != nil {
		return nil, err
	}
	c.said = r.Warnings
	grant := serviceaccount.Grant{Account: account, Audiences: req.Spec.Audiences, Validity: time.Duration(*req.Spec.ExpirationSeconds) * time.Second}
	if err := bindToken(ctx, self, req.Spec.BoundObjectRef, &grant); err != nil {
		return nil, err
	}
	began := time.Now()
	if req.Status.Token, err = c.server.tokens.Sign(ctx, grant); err != nil {
		return nil, apierrors.NewInternalError(err)
	}
	req.Status.ExpirationTimestamp = metav1.NewTime(began.Add(grant.Validity))
	recordIssued(ctx, req.Status.Token)
	return &client.Response{Object: req, Created: true}, nil
}

// recordIssued annotates an audited request with the ID of the token that it got. Requests that use the token have the same ID in user.extra.
func recordIssued(ctx context.Context, token string) {
	if record, _ := audit.From(ctx); record == nil {
		return
	}
	_, payload, _ := strings.Cut(token, ".")
	payload, _, _ = strings.Cut(payload, ".")
	var claims struct {
		ID string `json:"jti"`
	}
	if data, err := base64.RawURLEncoding.DecodeString(payload); err == nil && json.Unmarshal(data, &claims) == nil {
		audit.Annotate(ctx, "authentication.kubernetes.io/issued-credential-id", "JTI="+claims.ID)
	}
}

func validateTokenRequest(req *authenticationv1.TokenRequest) (errs field.ErrorList) {
	if a := req.Spec.Attestations; len(a) > 0 && !namesWebhooks(req.Spec.BoundObjectRef) {
		return field.ErrorList{field.Invalid(field.NewPath("spec", "attestations"), a, "attestations may only be specified with a webhook bound object reference")}
	}
	at := field.NewPath("spec", "expirationSeconds")
	switch seconds := *req.Spec.ExpirationSeconds; {
	case seconds < minTokenSeconds:
		errs = append(errs, field.Invalid(at, seconds, "may not specify a duration less than 10 minutes"))
	case seconds > maxTokenSeconds:
		errs = append(errs, field.Invalid(at, seconds, "may not specify a duration larger than 2^32 seconds"))
	}
	if !namesWebhooks(req.Spec.BoundObjectRef) {
		return errs
	}
	if len(req.Spec.Audiences) != 1 {
		errs = append(errs, field.Invalid(field.NewPath("spec", "audiences"), req.Spec.Audiences, "must be length 1 when bound to a webhook config"))
	}
	return append(errs, validateAttestations(req.Spec.Attestations, field.NewPath("spec", "attestations"))...)
}

// validateAttestations requires a token for webhooks to name exactly one API group, or "*".
func validateAttestations(all map[string]authenticationv1.AttestationValue, at *field.Path) (errs field.ErrorList) {
	const key = "admissionReviewAPIGroups"
	if len(all) != 1 {
		return field.ErrorList{field.Invalid(at, all, "webhook bound requests require exactly one "+key+" attestation")}
	}
	for name, groups := range all {
		switch at := at.Key(name); {
		case name != key:
			errs = append(errs, field.NotSupported(at, name, []string{key}))
		case len(groups) != 1:
			errs = append(errs, field.Invalid(at, groups, "must specify a single value"))
		case groups[0] == "":
			errs = append(errs, field.Invalid(at.Index(0), "", "may not be an empty string"))
		case groups[0] != "*":
			for _, reason := range validation.IsDNS1123Subdomain(groups[0]) {
				errs = append(errs, field.Invalid(at.Index(0), groups[0], "must specify a valid API Group: "+reason))
			}
		}
	}
	return errs
}

func namesWebhooks(ref *authenticationv1.BoundObjectReference) bool {
	return ref != nil && ref.APIVersion == "admissionregistration.k8s.io/v1" && (ref.Kind == "ValidatingWebhookConfiguration" || ref.Kind == "MutatingWebhookConfiguration")
}

// bindToken finds the object that a token is to end with.
func bindToken(ctx context.Context, c client.Client, to *authenticationv1.BoundObjectReference, grant *serviceaccount.Grant) error {
	if to == nil {
		return nil
	}
	namespace := grant.Account.Namespace
	gvk := schema.FromAPIVersionAndKind(to.APIVersion, to.Kind)
	var uid types.UID
	var err error
	if namesWebhooks(to) {
		return badRequest("cannot bind token to object of type %s (feature gate APIServerWebhookAuthenticationToken is disabled)", gvk.String())
	}
	if gvk.Group == "" && slices.Contains([]string{"Pod", "Secret", "Node"}, gvk.Kind) {
		if err := checkNameParameter(to.Name); err != nil {
			return err
		}
	}
	switch gvk.GroupKind() {
	case schema.GroupKind{Kind: "Pod"}:
		if grant.Pod, err = client.For(c, kind.Pod).Get(ctx, namespace, to.Name); err != nil {
			return err
		}
		if grant.Pod.Spec.ServiceAccountName != grant.Account.Name {
			return badRequest("cannot bind token for serviceaccount %q to pod running with different serviceaccount name.", grant.Account.Name)
		}
		uid = grant.Pod.UID
		if name := grant.Pod.Spec.NodeName; name != "" {
			grant.Node, err = client.For(c, kind.Node).Get(ctx, "", name)
			if apierrors.IsNotFound(err) {
				grant.Node, err = &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}, nil
			}
		}
	case schema.GroupKind{Kind: "Secret"}:
		if grant.Secret, err = client.For(c, kind.Secret).Get(ctx, namespace, to.Name); err == nil {
			uid = grant.Secret.UID
		}
	case schema.GroupKind{Kind: "Node"}:
		if grant.Node, err = client.For(c, kind.Node).Get(ctx, "", to.Name); err == nil {
			uid = grant.Node.UID
		}
	default:
		return badRequest("cannot bind token to object of type %s", gvk.String())
	}
	if err != nil {
		return err
	}
	if to.UID != "" && uid != to.UID {
		return apierrors.NewConflict(schema.GroupResource{Group: gvk.Group, Resource: gvk.Kind}, to.Name, errors.New("the UID in the bound object reference ("+
			string(to.UID)+") does not match the UID in record. The object might have been deleted and then recreated"))
	}
	return nil
}
