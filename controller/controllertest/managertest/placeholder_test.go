package managertest_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// The controller cannot create the Service of a Form with a long name. Only a condition that follows the error rejects the name.
func TestInitialConditionRejectsNothing(t *testing.T) {
	for _, tt := range []struct{ initial, afterError string }{
		{initial: "Pending"}, {initial: "ServiceMissing"}, {initial: "Pending", afterError: "BadName"},
	} {
		operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
			report := func(status metav1.ConditionStatus, reason string) error {
				_, err := client.For(c, forms).MutateStatus(ctx, f.Namespace, f.Name, func(now *form) error {
					controller.SetCondition(&now.Status.Conditions, f, metav1.Condition{Type: "Ready", Status: status, Reason: reason})
					return nil
				})
				return err
			}
			if len(f.Status.Conditions) == 0 {
				return report(metav1.ConditionFalse, tt.initial)
			}
			err := keepChild(ctx, c, kind.Service, f, f.Name, func(s *corev1.Service) {
				if len(s.Spec.Ports) == 0 {
					s.Spec.Ports = []corev1.ServicePort{{Port: 80}}
				}
			})
			switch {
			case err == nil:
				return report(metav1.ConditionTrue, "Reconciled")
			case tt.afterError != "":
				return errors.Join(err, report(metav1.ConditionFalse, tt.afterError))
			}
			return err
		})
		operator.Explorer.Only = []string{"name"}
		report := operator.Search(t)
		require.Equal(t, tt.afterError == "", len(report.Findings) > 0, "%+v\n%s", tt, report)
	}
}

// The controller sets a placeholder, and replaces it when it cannot create the Service. Its first attempt may fail for another reason.
func TestAReportedFailureIsNoFinding(t *testing.T) {
	for _, tt := range []struct {
		reason      string
		alwaysTwice bool // the first attempt also fails with a valid name
	}{{reason: "InvalidName", alwaysTwice: true}, {reason: "BadName"}} {
		operator := formOperator(t, func(ctx context.Context, c client.Client, f *form) error {
			report := func(status metav1.ConditionStatus, reason, message string) error {
				_, err := client.For(c, forms).MutateStatus(ctx, f.Namespace, f.Name, func(now *form) error {
					ready := metav1.Condition{Type: "Ready", Status: status, Reason: reason, Message: message}
					controller.SetCondition(&now.Status.Conditions, f, ready)
					return nil
				})
				return err
			}
			isFirst := len(f.Status.Conditions) == 0
			if isFirst {
				if err := report(metav1.ConditionFalse, "Pending", ""); err != nil {
					return err
				}
			}
			omitsPorts := isFirst && (tt.alwaysTwice || len(f.Name) > 63)
			err := keepChild(ctx, c, kind.Service, f, f.Name, func(s *corev1.Service) {
				if len(s.Spec.Ports) == 0 && !omitsPorts {
					s.Spec.Ports = []corev1.ServicePort{{Port: 80}}
				}
			})
			if err != nil {
				return errors.Join(err, report(metav1.ConditionFalse, tt.reason, "there is no Service"))
			}
			return report(metav1.ConditionTrue, "Reconciled", "")
		})
		operator.Explorer.Only = []string{"name"}
		report := operator.Search(t)
		require.Empty(t, report.Findings, "%+v\n%s", tt, report)
	}
}
