package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// mostTargets is the maximum number of verdicts in the text output.
const mostTargets = 20

func (p *Program) explainCommand() *cobra.Command {
	kinds := slices.Concat(p.unitKinds("log"), p.ownKinds())
	if p.Pods {
		kinds = append(kinds, kind.Pod.Kind(), kind.Deployment.Kind(), kind.ReplicaSet.Kind(), kind.StatefulSet.Kind(), kind.DaemonSet.Kind(),
			kind.Job.Kind(), kind.CronJob.Kind(), kind.Service.Kind(), kind.PersistentVolumeClaim.Kind(), kind.Node.Kind())
	}
	kinds = append(slices.DeleteFunc(kinds, func(k *kind.Kind) bool { return k == nil }), kind.Namespace.Kind())
	cmd := &cobra.Command{
		Use:   "explain [KIND/]NAME",
		Short: "Say why an object waits, and what its controllers last did",
		Long: `Say why an object waits, where it would fit, and what its controllers last did. This takes the verb explain on its resource.
KIND defaults to ` + singular(kinds[0]) + ", and can also be a whole resource name, such as widgets.example.com.",
		Example: p.example("$0 explain " + singular(kinds[0]) + "/web"),
		Args:    arguments(1, 1),
	}
	return p.quick(p.completeObjects(withOutput(withNamespace(cmd)), kinds), func(ctx context.Context, r *remote, args []string) error {
		resource, name, _ := strings.Cut(args[0], "/")
		if k, found, err := findObject(kinds, args[0]); err == nil {
			resource, name = k.String(), found
		} else if !strings.Contains(resource, ".") || name == "" {
			return err
		}
		e, err := r.explain(ctx, url.Values{"resource": {resource}, "namespace": {r.namespace}, "name": {name}})
		if err != nil {
			return err
		}
		return printResult(cmd, e, func(w io.Writer) { printExplanation(w, e) })
	})
}

// explain asks the member that runs the controllers.
func (r *remote) explain(ctx context.Context, query url.Values) (*adminapi.Explanation, error) {
	path := adminapi.ExplainPath + "?" + query.Encode()
	var first adminapi.Explanation
	if err := r.call(ctx, http.MethodGet, path, nil, &first); err != nil || first.Elsewhere == nil {
		return &first, err
	}
	errs := []error{errors.New("cannot reach the member that runs the controllers: retry, or name it with --server")}
	for _, server := range first.Elsewhere {
		other := *r
		other.config.Server = server
		var e adminapi.Explanation
		err := other.call(ctx, http.MethodGet, path, nil, &e)
		if err == nil && e.Elsewhere == nil {
			return &e, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

func printExplanation(w io.Writer, e *adminapi.Explanation) {
	if e.Incomplete != "" {
		fmt.Fprintln(w, "Its health is unknown:", printable(e.Incomplete))
	}
	for _, p := range e.Problems {
		if p.Ended.IsZero() {
			problem{Message: p.Message, Advice: p.Remedy, Warning: p.Severity != adminapi.Failure, since: p.Since}.print(w)
		} else {
			fmt.Fprintf(w, "Ended %s, after %s: %s\n", relative(p.Ended), lasted(p), printable(p.Message))
		}
	}
	if e.LastFailure != "" {
		fmt.Fprintf(w, "Last failure: %s\nFor its output, use logs --previous.\n", printable(e.LastFailure))
	}
	for _, line := range e.Requests {
		fmt.Fprintln(w, "Requests:", printable(line))
	}
	for _, line := range e.Controllers {
		fmt.Fprintln(w, printable(line))
	}
	p := e.Placement
	if p == nil {
		if len(e.Controllers)+len(e.Problems) == 0 && e.Incomplete == "" {
			fmt.Fprintln(w, "It does not wait for the scheduler, and no controller has anything to report.")
		}
		return
	}
	fmt.Fprintln(w, "It waits:", printable(p.Message))
	if p.Position > 0 {
		fmt.Fprintf(w, "It is number %d in the queue.\n", p.Position)
	}
	if len(p.ReservedFor) > 0 {
		fmt.Fprintf(w, "What it needs is reserved for %s.\n", printable(abbreviate(p.ReservedFor)))
	}
	if len(p.Targets) == 0 {
		return
	}
	slices.SortStableFunc(p.Targets, func(a, b adminapi.Target) int { return len(a.Reasons) - len(b.Reasons) }) // the nearest misses first
	fmt.Fprintln(w, "\nMACHINE\tVERDICT")
	for _, t := range p.Targets[:min(len(p.Targets), mostTargets)] {
		fmt.Fprintf(w, "%s\t%s\n", t.Name, cmp.Or(printable(strings.Join(t.Reasons, "; ")), "fits"))
	}
	if more := len(p.Targets) - mostTargets; more > 0 {
		fmt.Fprintf(w, "and %d more; -o json has all\n", more)
	}
}
