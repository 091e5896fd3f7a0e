package crd

import (
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TestApproval covers each state of the approval annotation of community groups: the resulting condition, and who may write it.
func TestApproval(t *testing.T) {
	const (
		see     = ", see https://github.com/kubernetes/enhancements/pull/1111"
		missing = `protected groups must have approval annotation "api-approved.kubernetes.io"` + see
		invalid = `protected groups must have approval annotation "api-approved.kubernetes.io" with either a URL or a reason starting with "unapproved"` + see
		url     = "https://github.com/kubernetes/kubernetes/pull/78458"
	)
	definition := func(group, annotation string) *CustomResourceDefinition {
		d := &CustomResourceDefinition{Spec: Spec{Group: group}}
		if annotation != "" {
			d.Annotations = map[string]string{apiApproved: annotation}
		}
		return d
	}
	for name, tc := range map[string]struct {
		group, annotation       string
		status, reason, message string
		refused                 string // for a new CRD
	}{
		"approved":         {"games.k8s.io", url, "True", "ApprovedAnnotation", "approved in " + url, ""},
		"other domain":     {"kubernetes.io", url, "True", "ApprovedAnnotation", "approved in " + url, ""},
		"unapproved":       {"games.k8s.io", "unapproved, an experiment", "False", "UnapprovedAnnotation", `not approved: "unapproved, an experiment"`, ""},
		"missing":          {"games.k8s.io", "", "False", "MissingAnnotation", missing, "metadata.annotations[api-approved.kubernetes.io]: Required value: " + missing},
		"no URL":           {"games.k8s.io", "yes", "False", "InvalidAnnotation", invalid, `metadata.annotations[api-approved.kubernetes.io]: Invalid value: "yes": ` + invalid},
		"URL without host": {"games.k8s.io", "/pull/78458", "False", "InvalidAnnotation", invalid, `metadata.annotations[api-approved.kubernetes.io]: Invalid value: "/pull/78458": ` + invalid},
		"another group":    {"games.example.com", "", "", "", "", ""},
		"its lookalike":    {"gamesk8s.io", "", "", "", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			d := definition(tc.group, tc.annotation)
			settle(d, nil, metav1.Now())
			if tc.status == "" {
				require.Nil(t, condition(d, KubernetesAPIApprovalPolicyConformant))
			} else {
				c := condition(d, KubernetesAPIApprovalPolicyConformant)
				require.Equal(t, []string{tc.status, tc.reason, tc.message}, []string{string(c.Status), c.Reason, c.Message})
			}
			require.True(t, InForce(d), "it is served all the same")

			errs := validateApproval(d, nil)
			if tc.refused == "" {
				require.Empty(t, errs)
			} else {
				require.EqualError(t, errs.ToAggregate(), tc.refused)
				require.Len(t, validateApproval(d, definition(tc.group, url)), 1, "it can't be taken away")
			}
			require.Empty(t, validateApproval(d, d), "one that is stored so can be changed elsewhere")
		})
	}
}
