package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// applier does what kubectl apply does by default: it records the manifest in an annotation, and patches with a three-way merge of that
// record, the new manifest and the live object. It uses kubectl's annotation and field manager, so that the two can take turns.
//
// Server-side apply would not do: it keeps a field that was removed from the manifest if another manager, such as kubectl, also owns it.
type applier struct {
	*remote
	served   resources
	builtins []*kind.Kind
	dryRun   dryRun
	defined  []string // the groups of the CRDs that were applied
}

const (
	applyManager = "kubectl-client-side-apply"
	crdTimeout   = 10 * time.Second // for the kind of a new CRD to be served
)

func (p *Program) applyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "apply -f FILE",
		Short: "Create or update the objects in manifests",
		Long: `Create or update the objects in manifests, as kubectl apply does. A field that was removed from a manifest is removed
from the object, and a field that no manifest has had is left alone.`,
		Example: p.example("$0 apply -f web.yaml", "$0 apply -R -f manifests --dry-run=server", "$0 apply -f - < web.json"),
	}
	var input fileFlags
	var a applier
	input.define(cmd.Flags())
	a.dryRun.define(cmd)
	return p.remoteCommand(withTimeout(withNamespace(cmd), 0), func(ctx context.Context, r *remote, _ []string) (err error) {
		if len(input.paths) == 0 {
			return usagef("want --filename with a file, a directory, or - for standard input")
		}
		manifests, failed := input.read(ctx, cmd.InOrStdin())
		if len(manifests) == 0 {
			return failed
		}
		a.remote, a.builtins = r, p.Builtins()
		if a.served, err = r.discover(ctx); err != nil {
			return errors.Join(failed, err)
		}
		return errors.Join(failed, forEach(ctx, manifests, func(m manifest) error { return m.locate(a.apply(ctx, m)) }))
	})
}

// forEach continues after an error, unless ctx is canceled.
func forEach[T any](ctx context.Context, items []T, do func(T) error) error {
	var errs []error
	for _, item := range items {
		err := do(item)
		errs = append(errs, err)
		if err != nil && ctx.Err() != nil {
			break
		}
	}
	return errors.Join(errs...)
}

func (a *applier) apply(ctx context.Context, m manifest) error {
	if slices.Contains(a.defined, m.GroupVersionKind().Group) {
		a.awaitKind(ctx, m)
	}
	q, err := m.query(a.remote, a.served)
	if err != nil {
		return err
	}
	m.SetNamespace(q.namespace)
	if err := annotateLastApplied(m.object); err != nil {
		return err
	}
	outcome, err := a.write(ctx, q, m.object)
	if apierrors.IsAlreadyExists(err) || apierrors.IsNotFound(err) { // another client has created or deleted it meanwhile
		outcome, err = a.write(ctx, q, m.object)
	}
	if err != nil {
		if _, fields, ok := strings.Cut(err.Error(), "strict decoding error: "); ok { // what precedes it quotes a patch
			err = errors.New(fields)
		}
		return fmt.Errorf("%s: %w", q, err)
	}
	if q.resource.typeName() == "customresourcedefinition.apiextensions.k8s.io" && !a.dryRun.enabled() {
		group, _, _ := unstructured.NestedString(m.Object, "spec", "group")
		a.defined = append(a.defined, group)
	}
	return a.done("%s %s%s", q, outcome, a.dryRun.suffix())
}

// awaitKind repeats discovery until it has the object's kind. If it fails, the kind is reported as unknown.
func (a *applier) awaitKind(ctx context.Context, m manifest) {
	ctx, cancel := context.WithTimeout(ctx, crdTimeout)
	defer cancel()
	_ = poll(ctx, func() (bool, error) {
		if _, err := a.served.withKind(m.GroupVersionKind()); err == nil {
			return true, nil
		}
		served, err := a.discover(ctx)
		if err == nil {
			a.served = served
		}
		return false, err
	})
}

// write creates or patches an object, and returns the word for what happened.
func (a *applier) write(ctx context.Context, q query, desired *object) (string, error) {
	req := q.request(client.Create)
	req.DryRun, req.FieldManager, req.FieldValidation = a.dryRun.enabled(), applyManager, metav1.FieldValidationStrict
	live, err := a.do(ctx, q.request(client.Get))
	if apierrors.IsNotFound(err) {
		req.Object = desired
		_, err = a.do(ctx, req)
		return "created", err
	}
	if err != nil {
		return "", err
	}
	if live.GetDeletionTimestamp() != nil {
		a.note("Warning: %s is being deleted", q)
	}
	if live.GetAnnotations()[corev1.LastAppliedConfigAnnotation] == "" {
		a.note("Warning: %s has no record of an earlier apply, so this one removes no fields", q)
	}
	req.Verb = client.Patch
	if req.PatchType, req.PatchData, err = a.patch(desired, live); err != nil || string(req.PatchData) == "{}" {
		return "unchanged", err
	}
	patched, err := a.do(ctx, req)
	if err != nil {
		return "", err
	}
	for _, obj := range []*object{live, patched} { // a patch may change nothing, as with a zero value that the server omits
		removeServerFields(obj)
		if q.resource.hasStatus {
			delete(obj.Object, "status")
		}
	}
	if reflect.DeepEqual(live, patched) {
		return "unchanged", nil
	}
	return "configured", nil
}

// patch merges the lists of built-in kinds by their keys, and replaces those of other kinds.
func (a *applier) patch(desired, live *object) (types.PatchType, []byte, error) {
	last := &object{Object: map[string]any{}}
	if text := live.GetAnnotations()[corev1.LastAppliedConfigAnnotation]; text != "" {
		if err := last.UnmarshalJSON([]byte(text)); err != nil {
			return "", nil, fmt.Errorf("the annotation %s is invalid: %w", corev1.LastAppliedConfigAnnotation, err)
		}
		removeServerFields(last) // kubectl records them
	}
	if len(last.GetLabels()) > 0 && len(desired.GetLabels()) == 0 {
		desired.SetLabels(map[string]string{}) // without the field, the patch would remove the labels of others too
	}
	i := slices.IndexFunc(a.builtins, func(k *kind.Kind) bool { return k.Protobuf() && k.GroupVersionKind() == live.GroupVersionKind() })
	if i < 0 {
		patch, err := json.Marshal(mergePatch(last.Object, desired.Object, live.Object))
		return types.MergePatchType, patch, err
	}
	original, lastErr := last.MarshalJSON()
	modified, desiredErr := desired.MarshalJSON()
	current, liveErr := live.MarshalJSON()
	schema, schemaErr := strategicpatch.NewPatchMetaFromStruct(a.builtins[i].New())
	if err := errors.Join(lastErr, desiredErr, liveErr, schemaErr); err != nil {
		return "", nil, err
	}
	patch, err := strategicpatch.CreateThreeWayMergePatch(original, modified, current, schema, true)
	return types.StrategicMergePatchType, patch, err
}

// mergePatch returns a JSON merge patch (RFC 7386) that gives live the fields of desired, and removes those that only last has.
// Package jsonmergepatch of apimachinery is not used, because it rounds integers above 2^53.
func mergePatch(last, desired, live map[string]any) map[string]any {
	patch := map[string]any{}
	for name := range last {
		if _, kept := desired[name]; !kept {
			patch[name] = nil
		}
	}
	for name, value := range desired {
		lastFields, _ := last[name].(map[string]any)
		desiredFields, isObject := value.(map[string]any)
		liveFields, wasObject := live[name].(map[string]any)
		if isObject && wasObject {
			if inner := mergePatch(lastFields, desiredFields, liveFields); len(inner) > 0 {
				patch[name] = inner
			}
		} else if !reflect.DeepEqual(value, live[name]) {
			patch[name] = value
		}
	}
	return patch
}

// annotateLastApplied makes a manifest record itself, in kubectl's format.
func annotateLastApplied(obj *object) error {
	annotations := map[string]string{}
	for key, value := range obj.GetAnnotations() {
		if key != corev1.LastAppliedConfigAnnotation {
			annotations[key] = value
		}
	}
	obj.SetAnnotations(annotations) // even if empty, or else removing the last one from a manifest would remove those of others
	record, err := obj.MarshalJSON()
	annotations[corev1.LastAppliedConfigAnnotation] = string(record)
	obj.SetAnnotations(annotations)
	return err
}

// dryRun is the flag --dry-run.
type dryRun struct{ mode string }

func (d *dryRun) define(cmd *cobra.Command) {
	cmd.Flags().Var(&choice{&d.mode, []string{"none", "server"}}, "dry-run", "with server, the server checks each change and stores none")
}

func (d *dryRun) enabled() bool { return d.mode == "server" }

func (d *dryRun) suffix() string {
	if d.enabled() {
		return " (server dry run)"
	}
	return ""
}
