package authz

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/selection"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/internal/collection/ttlcache"
)

// WebhookConfig says where a Webhook asks. URL is required.
type WebhookConfig struct {
	URL string // https://..., which gets a SubjectAccessReview of authorization.k8s.io/v1 by POST and answers one with its status

	// Client sends the requests: its transport has the authorities that are trusted and the certificate or token that is shown. Nil means
	// http.DefaultTransport. Redirects are not followed in either case.
	Client *http.Client

	Timeout time.Duration // of one question, which a busy service is asked several times (hook.Review); 0 means 3 s

	// AllowedTTL and RefusedTTL are how long answers count for the same question; 0 means 5 min and 30 s, as kube-apiserver, and a
	// negative time means that each request asks.
	AllowedTTL, RefusedTTL time.Duration

	// NoOpinionOnFailure leaves the decision to the authorizers that come later when the service can't be asked. False refuses.
	NoOpinionOnFailure bool
}

const maxRemembered = 8192 // answers

// Webhook asks a service over HTTPS. Make one with NewWebhook.
type Webhook struct {
	cfg   WebhookConfig
	known *ttlcache.Cache[Decision]
}

// NewWebhook checks a configuration. Nothing is sent before the first question.
func NewWebhook(cfg WebhookConfig) (*Webhook, error) {
	u, err := url.Parse(cfg.URL)
	if err != nil || u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("authz: WebhookConfig.URL: %q, want https://host/path", cfg.URL)
	}
	set := func(d *time.Duration, usual time.Duration) {
		if *d == 0 {
			*d = usual
		}
	}
	set(&cfg.Timeout, 3*time.Second)
	set(&cfg.AllowedTTL, 5*time.Minute)
	set(&cfg.RefusedTTL, 30*time.Second)
	return &Webhook{cfg: cfg, known: ttlcache.New[Decision](maxRemembered)}, nil
}

// Authorize asks the service, unless it has answered the same question lately.
func (w *Webhook) Authorize(ctx context.Context, a Attributes) (Decision, error) {
	question, err := json.Marshal(reviewOf(&a))
	if err != nil {
		return Decision{}, err
	}
	key := sha256.Sum256(question)
	if d, ok := w.known.Get(key); ok {
		return d, nil
	}
	d, err := w.ask(ctx, question)
	if err != nil {
		err = fmt.Errorf("authorization webhook %s: %w", w.cfg.URL, err)
		if w.cfg.NoOpinionOnFailure {
			return Decision{}, err // it is told when nobody else allows
		}
		return Decision{Denied: true, Reason: err.Error()}, nil
	}
	ttl := w.cfg.RefusedTTL
	if d.Allowed {
		ttl = w.cfg.AllowedTTL
	}
	if ttl > 0 {
		w.known.Put(key, d, time.Now().Add(ttl))
	}
	return d, nil
}

// Rules implements RuleLister: a service can't be asked for those.
func (w *Webhook) Rules(context.Context, authn.User, string) (Rules, error) {
	return Rules{Incomplete: true}, errors.New("webhook authorizer does not support user rule resolution")
}

func (w *Webhook) ask(ctx context.Context, question []byte) (Decision, error) {
	ctx, cancel := context.WithTimeout(ctx, w.cfg.Timeout)
	defer cancel()
	var answer authorizationv1.SubjectAccessReview
	if err := hook.Review(ctx, w.cfg.Client, w.cfg.URL, question, &answer); err != nil {
		return Decision{}, err
	}
	s := answer.Status
	if s.Allowed && s.Denied {
		return Decision{}, errors.New("it answered allowed and denied at once")
	}
	return Decision{Allowed: s.Allowed, Denied: s.Denied, Reason: s.Reason}, nil
}

// reviewOf puts a question in the API's words.
func reviewOf(a *Attributes) *authorizationv1.SubjectAccessReview {
	r := &authorizationv1.SubjectAccessReview{
		TypeMeta: metav1.TypeMeta{APIVersion: authorizationv1.SchemeGroupVersion.String(), Kind: "SubjectAccessReview"},
		Spec:     authorizationv1.SubjectAccessReviewSpec{User: a.User.Name, UID: a.User.UID, Groups: a.User.Groups},
	}
	if len(a.User.Extra) > 0 {
		r.Spec.Extra = make(map[string]authorizationv1.ExtraValue, len(a.User.Extra))
		for k, v := range a.User.Extra {
			r.Spec.Extra[k] = v
		}
	}
	if a.Path != "" {
		r.Spec.NonResourceAttributes = &authorizationv1.NonResourceAttributes{Path: a.Path, Verb: a.Verb}
		return r
	}
	res := &authorizationv1.ResourceAttributes{
		Namespace: a.Namespace, Verb: a.Verb, Group: a.Group, Version: a.Version, Resource: a.Resource, Subresource: a.Subresource, Name: a.Name,
	}
	for _, f := range a.Fields {
		if res.FieldSelector == nil {
			res.FieldSelector = &authorizationv1.FieldSelectorAttributes{}
		}
		op := metav1.FieldSelectorOpIn
		if f.Operator == selection.NotEquals {
			op = metav1.FieldSelectorOpNotIn
		}
		res.FieldSelector.Requirements = append(res.FieldSelector.Requirements, metav1.FieldSelectorRequirement{Key: f.Field, Operator: op, Values: []string{f.Value}})
	}
	operators := map[selection.Operator]metav1.LabelSelectorOperator{
		selection.In: metav1.LabelSelectorOpIn, selection.Equals: metav1.LabelSelectorOpIn, selection.DoubleEquals: metav1.LabelSelectorOpIn,
		selection.NotIn: metav1.LabelSelectorOpNotIn, selection.NotEquals: metav1.LabelSelectorOpNotIn,
		selection.Exists: metav1.LabelSelectorOpExists, selection.DoesNotExist: metav1.LabelSelectorOpDoesNotExist,
	}
	for _, l := range a.Labels {
		op, ok := operators[l.Operator()]
		if !ok {
			continue // such as a number's comparison, which a review can't say: leaving it out asks for more
		}
		if res.LabelSelector == nil {
			res.LabelSelector = &authorizationv1.LabelSelectorAttributes{}
		}
		res.LabelSelector.Requirements = append(res.LabelSelector.Requirements, metav1.LabelSelectorRequirement{Key: l.Key(), Operator: op, Values: l.Values().List()})
	}
	r.Spec.ResourceAttributes = res
	return r
}
