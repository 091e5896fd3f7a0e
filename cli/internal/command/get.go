package command

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
)

// getter is the get command.
type getter struct {
	*remote
	selection
	printer                  printer
	order                    sortOrder
	watching, ignoreNotFound bool
}

func (p *Program) getCommand() *cobra.Command {
	typ := p.exampleType()
	cmd := &cobra.Command{
		Use:   "get (TYPE[,TYPE...] [NAME...] | TYPE/NAME... | -f FILE)",
		Short: "Print objects",
		Long:  "Print objects. TYPE is a kind, its plural or its short name, and may be followed by a dot and its API group.",
		Example: p.example("$0 get "+typ+" -l app=web --watch", "$0 get "+typ+"/web -o yaml",
			"$0 get events --field-selector involvedObject.name=web"),
	}
	g := &getter{selection: selection{impliesAll: true}}
	g.define(p.completeTypes(cmd))
	f := cmd.Flags()
	f.VarP(&g.printer.format, "output", "o", "`format`: "+outputFormats)
	f.BoolVar(&g.printer.noHeaders, "no-headers", false, "omit the header of a table")
	f.BoolVarP(&g.watching, "watch", "w", false, "keep running, and print each object that changes")
	f.BoolVar(&g.ignoreNotFound, "ignore-not-found", false, "succeed if a named object does not exist")
	f.BoolVar(&g.printer.withLabels, "show-labels", false, "add the labels to a table")
	f.Var(&g.order, "sort-by", "sort the objects of each type by a JSONPath, such as .metadata.creationTimestamp")
	cmdline.Alternatives(f, "sort-by", "watch")
	return p.remoteCommand(withTimeout(cmd, 0), g.run)
}

func (g *getter) run(ctx context.Context, r *remote, args []string) error {
	g.remote = r
	if g.printer.withLabels && !g.printer.format.isTable() {
		return usagef("--show-labels needs a table, not --output %s", g.printer.format.name)
	}
	queries, invalid := g.queries(ctx, r, args)
	if len(queries) == 0 {
		return invalid
	}
	for i := range queries {
		queries[i].table = g.printer.format.isTable()
		queries[i].wholeRows = g.order.path != nil
	}
	g.printer.out, g.printer.withNamespace = r.cmd.OutOrStdout(), g.allNamespaces
	g.printer.withType = slices.ContainsFunc(queries, func(q query) bool { return q.resource != queries[0].resource })
	switch {
	case !g.watching:
		return errors.Join(invalid, g.printAll(ctx, queries))
	case invalid != nil:
		return invalid
	case len(queries) > 1:
		return usagef("--watch takes one type, and at most one name")
	case g.printer.format.readsItems:
		return usagef("--watch applies the template to each object: omit .items, as in {.metadata.name}")
	}
	return g.printChanges(ctx, queries[0])
}

func (g *getter) printAll(ctx context.Context, queries []query) error {
	var sections []section
	failed := forEach(ctx, queries, func(q query) error {
		found, err := g.fetch(ctx, q)
		switch last := len(sections) - 1; {
		case len(found.Rows) == 0:
		case last >= 0 && sections[last].resource == q.resource:
			sections[last].Rows = append(sections[last].Rows, found.Rows...)
		default:
			sections = append(sections, newSection(q.resource, found))
		}
		if apierrors.IsNotFound(err) && g.ignoreNotFound {
			return nil
		}
		return err
	})
	if err := g.order.sort(sections); err != nil {
		return errors.Join(failed, err)
	}
	single := len(queries) == 1 && queries[0].name != ""
	quietIfEmpty := failed != nil || single || g.ignoreNotFound
	switch {
	case len(sections) == 0 && quietIfEmpty:
		return failed
	case len(sections) == 0 && g.printer.format.isTable():
		g.noteNoResources(queries)
		return nil
	case single:
		return g.printer.printEach(sections[0])
	}
	return errors.Join(failed, g.printer.printList(sections))
}

func (g *getter) noteNoResources(queries []query) {
	if slices.ContainsFunc(queries, func(q query) bool { return q.namespace != "" }) {
		g.note("No resources found in %s namespace.", g.namespace)
		return
	}
	g.note("No resources found")
}

func (g *getter) printChanges(ctx context.Context, q query) error {
	if q.name != "" && !g.ignoreNotFound {
		if _, err := g.fetch(ctx, q); err != nil {
			return err
		}
	}
	var printErr error
	err := g.follow(ctx, q, func(changes result) bool {
		printErr = g.printer.printEach(newSection(q.resource, changes))
		return printErr != nil
	})
	if ctx.Err() != nil && !errors.Is(context.Cause(ctx), context.DeadlineExceeded) { // an interrupt is how watching ends
		return nil
	}
	return cmp.Or(printErr, err)
}

// section holds objects of one resource.
type section struct {
	resource apiResource
	result
}

// newSection orders events by their last update. The server orders them by name, which separates causes from their effects.
func newSection(res apiResource, found result) section {
	if res.Name == "Event" && (res.Group == "" || res.Group == "events.k8s.io") {
		revision := func(event row) int64 {
			n, _ := client.ParseRevision(event.Object.GetResourceVersion()) // opaque revisions leave the order as it is
			return n
		}
		slices.SortStableFunc(found.Rows, func(a, b row) int { return cmp.Compare(revision(a), revision(b)) })
	}
	return section{res, found}
}
