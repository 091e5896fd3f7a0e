package main

import (
	"context"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/cron"
)

// Schedule creates an Array at each of its times, unless that is more than an hour ago.
type Schedule = kind.Object[ScheduleSpec, ScheduleStatus]

// ScheduleSpec specifies when to run what.
type ScheduleSpec struct {
	Cron  string                  `json:"cron"`
	Zone  string                  `json:"zone,omitempty"`
	Array agent.SetSpec[WorkSpec] `json:"array"`
}

// ScheduleStatus has the scheduled time of the latest Array.
type ScheduleStatus struct {
	Last metav1.Time `json:"last,omitzero"`
}

// maxScheduleName leaves room for a time in the name of an Array, which has at most 63 characters.
const maxScheduleName = 52

// validateSchedule rejects now what would otherwise fail in the night.
func validateSchedule(obj, _ kind.Instance) (errs field.ErrorList) {
	s := obj.(*Schedule)
	if _, _, err := cron.Due(s.Spec.Cron, s.Spec.Zone, 0, time.Now(), time.Now()); err != nil {
		errs = append(errs, field.Invalid(field.NewPath("spec"), field.OmitValueType{}, err.Error()))
	}
	if n := s.Spec.Array.Completions; n == nil || *n < 1 {
		errs = append(errs, field.Required(field.NewPath("spec", "array", "completions"), "without it, each run would never end"))
	}
	if len(s.Name) > maxScheduleName {
		errs = append(errs, field.TooLong(field.NewPath("metadata", "name"), s.Name, maxScheduleName))
	}
	return errs
}

func addSchedules(m *controller.Manager) error {
	cache := controller.InformerFor(m, schedules)
	reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
		s, exists := cache.Get(key.Namespace, key.Name)
		if !exists {
			return controller.Result{}, nil
		}
		last := s.Status.Last
		if last.IsZero() {
			last = s.CreationTimestamp
		}
		due, wait, err := cron.Due(s.Spec.Cron, s.Spec.Zone, time.Hour, last.Time, time.Now())
		if err != nil || due.IsZero() {
			return controller.Result{RequeueAfter: wait}, controller.Terminal(err)
		}
		array := arrays.Copy(&agent.Set[WorkSpec]{Spec: s.Spec.Array})
		array.Namespace, array.Name = s.Namespace, fmt.Sprint(s.Name, "-", due.Unix()) // so a repeated reconcile creates no second one
		controller.SetOwner(s, array, schedules.Kind())
		if _, err := client.For(m.Client(), arrays).Create(ctx, array); err != nil && !apierrors.IsAlreadyExists(err) {
			return controller.Result{}, err
		}
		return controller.Result{}, controller.WriteStatus(ctx, m.Client(), schedules, s, func(s *Schedule) { s.Status.Last.Time = due })
	}
	_, err := controller.New(m, "schedules", controller.ReconcilerFunc(reconcile), controller.Config{}, controller.For(schedules))
	return err
}
