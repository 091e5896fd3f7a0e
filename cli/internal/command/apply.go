package command

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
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
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 && isManifestName(args[0]) { // as from -f *.yaml
			return usagef("unknown argument %q; put -f before each file, or name their directory", args[0])
		}
		return arguments(0, 0)(cmd, args)
	}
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
		return fmt.Errorf("%s: %w", q, withoutDocument(err))
	}
	if q.resource.typeName() == "customresourcedefinition.apiextensions.k8s.io" && !a.dryRun.enabled() {
		group, _, _ := unstructured.NestedString(m.Object, "spec", "group")
		a.defined = append(a.defined, group)
	}
	return a.done("%s %s%s", q, outcome, a.dryRun.suffix())
}

// withoutDocument reduces a decoding error to its reason. The preceding text quotes the object, which may be a Secret.
func withoutDocument(err error) error {
	if _, fields, ok := strings.Cut(err.Error(), "strict decoding error: "); ok {
		return errors.New(fields)
	}
	_, rest, _ := strings.Cut(err.Error(), "patch: Invalid value: ")
	if document, notQuoted := strconv.QuotedPrefix(rest); notQuoted == nil {
		return errors.New(strings.TrimPrefix(rest, document+": "))
	}
	return err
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
		if a.dryRun.sendsNothing() {
			return "created", nil
		}
		created := desired.DeepCopy()
		removeNulls(created.Object)
		req.Object = created
		_, err = a.do(ctx, req)
		return "created", err
	}
	if err != nil {
		return "", err
	}
	terminating := live.GetDeletionTimestamp() != nil
	outcome, err := a.update(ctx, q, req, desired, live)
	if err == nil && terminating { // the update may still have been needed, to remove a finalizer
		err = errors.New("it is being deleted: apply it again once it is gone")
	}
	return outcome, err
}

func (a *applier) update(ctx context.Context, q query, req *client.Request, desired, live *object) (_ string, err error) {
	if live.GetAnnotations()[corev1.LastAppliedConfigAnnotation] == "" {
		const remedy = "to remove a field, apply the manifest with it and then without it"
		a.note("Warning: %s has no record of an earlier apply, so this one removes no fields; %s", q, remedy)
	}
	req.Verb = client.Patch
	if req.PatchType, req.PatchData, err = a.patch(desired.DeepCopy(), live); err != nil || string(req.PatchData) == "{}" {
		return "unchanged", err
	}
	if a.dryRun.sendsNothing() {
		return "configured", nil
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

// dryRun is the flag --dry-run.
type dryRun struct{ mode string }

func (d *dryRun) define(cmd *cobra.Command) {
	cmd.Flags().Var(cmdline.Choice(&d.mode, []string{"none", "client", "server"}), "dry-run",
		"with client, only print the changes; with server, the server also checks them")
}

func (d *dryRun) enabled() bool { return d.mode == "server" || d.sendsNothing() }

func (d *dryRun) sendsNothing() bool { return d.mode == "client" }

func (d *dryRun) suffix() string {
	switch d.mode {
	case "client":
		return " (dry run)"
	case "server":
		return " (server dry run)"
	}
	return ""
}
