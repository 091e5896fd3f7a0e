package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
)

// deleter is the delete command.
type deleter struct {
	*remote
	selection
	dryRun               dryRun
	ignoreNotFound, wait bool
	cascade              string
	gracePeriod          int64
	force, unreadable    bool

	terminating []target
	awaited     string // the agent that the last note was about
}

func (p *Program) deleteCommand() *cobra.Command {
	typ := p.exampleType()
	cmd := &cobra.Command{
		Use:   "delete (TYPE NAME... | TYPE/NAME... | TYPE -l SELECTOR | TYPE --all | -f FILE)",
		Short: "Delete objects",
		Long: `Delete objects, and wait until they are gone. It does not ask for confirmation.
At a terminal, it waits ten seconds before it destroys the lasting data of units, unless you pass --yes.
A deleted agent needs a token to join again.`,
		Example: p.example("$0 delete "+typ+" web", "$0 delete "+typ+" -l app=web", "$0 delete -f web.yaml --ignore-not-found"),
	}
	d := &deleter{cascade: "background"}
	d.define(p.completeTypes(cmd))
	d.defineAll(cmd)
	d.dryRun.define(cmd)
	f := cmd.Flags()
	f.BoolVar(&d.ignoreNotFound, "ignore-not-found", false, "succeed if a named object does not exist")
	f.BoolVar(&d.wait, "wait", true, "wait until the objects are gone")
	f.Var(cmdline.Choice(&d.cascade, []string{"background", "foreground", "orphan"}), "cascade", "how to delete the objects' dependents")
	f.Int64Var(&d.gracePeriod, "grace-period", -1, "`seconds` for an object to stop, if its kind has a grace period; -1 means its own")
	f.BoolVar(&d.force, "force", false, "delete with a grace period of 0, although the work may still be running")
	f.BoolVar(&d.unreadable, "unreadable", false, "delete a named object that the server cannot decode, ignoring its finalizers")
	for _, name := range []string{"cascade", "grace-period", "force"} {
		cmdline.Alternatives(f, "unreadable", name)
	}
	return p.remoteCommand(withTimeout(cmd, 0), d.run)
}

func (d *deleter) run(ctx context.Context, r *remote, args []string) error {
	d.remote = r
	if d.force && d.gracePeriod > 0 {
		return usagef("--force cannot be combined with --grace-period %d", d.gracePeriod)
	}
	for _, name := range []string{"namespace", "selector", "field-selector"} {
		if r.cmd.Flags().Changed(name) && strings.TrimSpace(flagValue(r.cmd, name)) == "" { // as from a variable that is not set
			return usagef("--%s is empty: give it a value, or omit it", name)
		}
	}
	queries, invalid := d.queries(ctx, r, args)
	if err := d.announceDataLoss(ctx, queries); err != nil {
		return err
	}
	selected := 0
	failed := forEach(ctx, queries, func(q query) error {
		if !q.resource.Namespaced && flagValue(r.cmd, "namespace") != "" {
			r.note("Warning: %s are cluster-scoped, so --namespace does not limit the deletion", q.resource.Plural)
		}
		if q.name != "" {
			selected++
			return d.delete(ctx, q, nil)
		}
		found, err := r.list(ctx, q)
		if err != nil {
			return err
		}
		selected += len(found.Rows)
		return forEach(ctx, found.Rows, func(item row) error {
			return d.delete(ctx, q.only(item.Object), metav1.NewUIDPreconditions(string(item.Object.GetUID())))
		})
	})
	if failed = errors.Join(invalid, failed); failed == nil && selected == 0 {
		return r.done("No resources found")
	}
	return errors.Join(failed, forEach(ctx, d.terminating, func(t target) error { return d.awaitDeletion(ctx, t) }))
}

// delete uses a precondition for an object from a list: another object, which the selectors do not match, may have its name by now.
func (d *deleter) delete(ctx context.Context, q query, listed *metav1.Preconditions) error {
	req := q.request(client.Delete)
	req.Delete, req.DryRun = d.options(), d.dryRun.enabled()
	req.Delete.Preconditions = listed
	if d.dryRun.sendsNothing() {
		req = q.request(client.Get)
	}
	remaining, err := d.do(ctx, req)
	if apierrors.IsNotFound(err) && (d.ignoreNotFound || listed != nil) {
		return nil
	}
	if apierrors.IsInternalError(err) && strings.Contains(err.Error(), "ignoreStoreReadError") { // this error has no reason of its own
		return fmt.Errorf("%w; --unreadable sets that option", err)
	}
	if err != nil {
		return err
	}
	if remaining != nil && d.wait && !d.dryRun.enabled() {
		d.terminating = append(d.terminating, target{query: q, uid: remaining.GetUID(), last: remaining})
	}
	outcome := "deleted"
	if d.force {
		outcome = "force deleted"
	}
	if q.namespace != "" {
		outcome += " from " + q.namespace + " namespace"
	}
	return d.done("%s %q %s%s", q.resource.typeName(), q.name, outcome, d.dryRun.suffix())
}

func (d *deleter) options() metav1.DeleteOptions {
	if d.unreadable { // the server accepts no other option with it
		return metav1.DeleteOptions{IgnoreStoreReadErrorWithClusterBreakingPotential: new(true)}
	}
	policy := map[string]metav1.DeletionPropagation{
		"background": metav1.DeletePropagationBackground,
		"foreground": metav1.DeletePropagationForeground,
		"orphan":     metav1.DeletePropagationOrphan,
	}[d.cascade]
	options := metav1.DeleteOptions{PropagationPolicy: &policy}
	switch {
	case d.force:
		options.GracePeriodSeconds = new(int64(0))
	case d.gracePeriod >= 0:
		options.GracePeriodSeconds = new(max(d.gracePeriod, 1)) // as in kubectl, 0 requires --force
	}
	return options
}

// stoppingAgent returns the agent that has to stop a deleted unit before it is removed, or "" for any other object.
func stoppingAgent(obj *object) string {
	_, bound, _ := unstructured.NestedFieldNoCopy(obj.Object, "status", "fence")
	if grace := obj.GetDeletionGracePeriodSeconds(); !bound || grace == nil || *grace == 0 {
		return ""
	}
	name, _, _ := unstructured.NestedString(obj.Object, "status", "agent")
	return name
}

func (d *deleter) awaitDeletion(ctx context.Context, t target) error {
	if name := stoppingAgent(t.last); name != "" && name != d.awaited {
		d.awaited = name
		d.note("Waiting for the agent %s to stop %s; --wait=false skips this", name, t)
	}
	err := d.awaitGoal(ctx, &t, goal{deleted: true})
	switch {
	case isDenied(err):
		d.note("Warning: cannot wait until %s is gone: %v", t, err)
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("%s: %s", t, stillExists(t.last))
	case err != nil:
		return fmt.Errorf("%s: %w", t, err)
	}
	return nil
}
