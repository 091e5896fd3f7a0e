package cron

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// Schedules declares what a kind of schedules runs. All fields are required. List it in a control plane's Config.Parts.
//
// Runs are created with the controller's permissions, so a user who may write a schedule can create them.
type Schedules[S embedsSpec, R kind.Instance] struct {
	// Kind is from [Define].
	Kind kind.Type[*kind.Object[S, Status]]

	// Runs has the same scope as Kind. A run has ended when its Status.Phase is Succeeded, Failed or Canceled, as for a unit, or when
	// Complete or Failed is true in its Status.Conditions, as for an array.
	Runs kind.Type[R]

	// NewRun returns the object to create, or an error if the schedule is invalid. It must not block or change the schedule. A copy of the
	// object gets the schedule as its owner, and is named after it and the scheduled Unix time.
	NewRun func(schedule *kind.Object[S, Status]) (R, error)
}

// Kinds returns Kind. It makes Schedules an app.Part, which provides its controller and its admission plugin.
func (s Schedules[S, R]) Kinds() []*kind.Kind { return s.Kind.Kinds() }

// Register adds the controller to a manager, whose client must support client.Transact.
func (s Schedules[S, R]) Register(m *controller.Manager) error {
	if err := s.check(); err != nil {
		return fmt.Errorf("cron.Schedules: %w", err)
	}
	return s.untyped().register(m)
}

// Admission returns a plugin that rejects a schedule if NewRun fails, or if the run is not valid for its kind. A rejection by another
// admission plugin, such as for a quota or the Needs of a single unit, is reported when a run is due, by the event FailedCreate.
func (s Schedules[S, R]) Admission() admission.Plugin {
	if s.check() != nil { // Register reports it
		return admission.Plugin{Name: "Schedules", Validate: func(context.Context, *admission.Request) error { return nil }}
	}
	return admission.Plugin{Name: s.Kind.Kind().String(), Validate: s.untyped().admit}
}

func (s Schedules[S, R]) check() error {
	switch k, runs := s.Kind.Kind(), s.Runs.Kind(); {
	case k == nil || runs == nil || s.NewRun == nil:
		return errors.New("it needs Kind, Runs and NewRun")
	case k.Namespaced != runs.Namespaced:
		return fmt.Errorf("only one of %s and %s is namespaced, want both or neither", k, runs)
	case !reportsOutcome(runs):
		return fmt.Errorf("%s would never end: want Runs with the field Status.Phase or Status.Conditions", runs)
	case !accessor(partsOf[S]).isDefined(k):
		return fmt.Errorf("%s lacks the Prepare or the Validate of cron.Define: keep them, and put your own checks into NewRun", k)
	}
	return nil
}

func (s Schedules[S, R]) untyped() *declaration {
	return &declaration{
		kind: s.Kind.Kind(), runKind: s.Runs.Kind(), parts: partsOf[S],
		template: func(schedule kind.Instance) (kind.Instance, error) {
			return s.NewRun(schedule.(*kind.Object[S, Status]))
		},
	}
}

// declaration is a Schedules without its types.
type declaration struct {
	kind, runKind *kind.Kind
	parts         accessor
	template      func(schedule kind.Instance) (kind.Instance, error)
}

func runName(schedule kind.Instance, due time.Time) string {
	return fmt.Sprint(schedule.GetName(), "-", due.Unix())
}

func (d *declaration) newRun(schedule kind.Instance, due time.Time) (kind.Instance, error) {
	run, err := d.template(schedule)
	if err != nil {
		return nil, err
	}
	run = d.runKind.Copy(run)
	d.runKind.Stamp(run)
	run.SetNamespace(schedule.GetNamespace())
	run.SetName(runName(schedule, due))
	controller.SetOwner(schedule, run, d.kind)
	return run, nil
}

func (d *declaration) admit(_ context.Context, r *admission.Request) error {
	if r.Object == nil || r.Subresource != "" || r.Kind.GroupVersionKind() != d.kind.GroupVersionKind() {
		return nil
	}
	err := d.checkRun(r.Kinds, r.Object)
	if err == nil {
		return nil
	}
	// A schedule that is stored with this mistake can still be suspended, and lose its finalizers.
	if r.Old != nil && d.sameRun(r.Object, r.Old) {
		r.Warnings = append(r.Warnings, err.Error())
		return nil
	}
	problem := field.Invalid(field.NewPath("spec"), field.OmitValueType{}, err.Error())
	return apierrors.NewInvalid(d.kind.GroupVersionKind().GroupKind(), r.Object.GetName(), field.ErrorList{problem})
}

// sameRun reports whether two schedules have the same run, or both have none.
func (d *declaration) sameRun(a, b kind.Instance) bool {
	runA, errA := d.template(a)
	runB, errB := d.template(b)
	if errA != nil || errB != nil {
		return errA != nil && errB != nil
	}
	return reflect.DeepEqual(runA, runB)
}

// checkRun uses the kind as it is served, since the control plane adds the validation of sets.
func (d *declaration) checkRun(served *kind.Set, schedule kind.Instance) error {
	k, ok := served.ByKind(d.runKind.GroupVersionKind())
	if !ok {
		return fmt.Errorf("%s are not served: list them in Config.Kinds", d.runKind)
	}
	run, err := d.newRun(schedule, time.Now())
	if err != nil || k.GoType() != d.runKind.GoType() { // the functions of a CRD take no Go type
		return err
	}
	run.SetUID(schedule.GetUID()) // any will do: a Job derives its selector from it
	if k.Default != nil {
		k.Default(run)
	}
	if k.Prepare != nil {
		k.Prepare(run, nil)
	}
	errs := metavalidation.ValidateLabels(run.GetLabels(), field.NewPath("metadata", "labels"))
	errs = append(errs, apivalidation.ValidateAnnotations(run.GetAnnotations(), field.NewPath("metadata", "annotations"))...)
	if k.Validate != nil {
		errs = append(errs, k.Validate(run, nil)...)
	}
	if len(errs) > 0 {
		const maxErrors = 64 // since joining n of them costs n*n
		return fmt.Errorf("its %s would be invalid: %w", k.Name, errs[:min(len(errs), maxErrors)].ToAggregate())
	}
	return nil
}
