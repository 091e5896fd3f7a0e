package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"

	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// listable returns the resources that the viewer may be able to list in a namespace, or in all if it is empty. If the API server
// cannot tell, it returns all resources.
func (v *viewer) listable(ctx context.Context, namespace string) resources {
	if v.administrator {
		return v.resources
	}
	review := authorizationv1.SelfSubjectRulesReview{
		TypeMeta: metav1.TypeMeta{APIVersion: "authorization.k8s.io/v1", Kind: "SelfSubjectRulesReview"},
		Spec:     authorizationv1.SelfSubjectRulesReviewSpec{Namespace: cmp.Or(namespace, metav1.NamespaceDefault)},
	}
	request, err := json.Marshal(&review)
	if err != nil {
		return v.resources
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	body, err := v.send(ctx, http.MethodPost, "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews", mediaJSON, bytes.NewReader(request))
	if err != nil {
		return v.resources
	}
	defer body.Close()
	if json.NewDecoder(body).Decode(&review) != nil || review.Status.Incomplete {
		return v.resources
	}
	covers := func(names []string, name string) bool {
		return slices.Contains(names, name) || slices.Contains(names, "*")
	}
	return v.resources.filter(func(r *resource) bool {
		return slices.ContainsFunc(review.Status.ResourceRules, func(rule authorizationv1.ResourceRule) bool {
			return covers(rule.Verbs, "list") && covers(rule.APIGroups, r.Group) && covers(rule.Resources, r.Plural)
		})
	})
}
