package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const reservedLabelsUsage = "reserved `labels` to confer, such as " + agent.ReservedLabelPrefix + "trust=prod"

func (p *Program) enrollmentCommand() *cobra.Command {
	return group("enrollment", "List, approve and deny the machines that wait to join",
		p.enrollmentList(), p.enrollmentApprove(), p.enrollmentDeny())
}

func (p *Program) enrollmentList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the held enrollments", Example: p.example("$0 enrollment list")}
	return p.quick(withOutput(cmd), func(ctx context.Context, r *remote, _ []string) error {
		held, err := r.heldEnrollments(ctx)
		if err != nil {
			return err
		}
		return printResult(cmd, held, func(w io.Writer) {
			fmt.Fprintln(w, "ID\tFOR\tNAME\tMACHINE\tTOKEN\tSINCE\tREASON")
			for _, e := range held.Items {
				machine := "new"
				if e.Returning {
					machine = "returning"
				} else if e.Replaces {
					machine = "replacement"
				}
				id := url.PathEscape(e.ID) // the machine has chosen it
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n",
					id, e.Resource, e.Name, machine, cmp.Or(e.TokenID, "-"), relative(e.Since), printable(e.Reason))
			}
		})
	})
}

func (p *Program) enrollmentApprove() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "approve ID|NAME",
		Short:   "Let a waiting machine join",
		Long:    "Let a waiting machine join. Any holder of a token can ask for a name, so compare the ID with that in the machine's log.",
		Example: p.example("$0 enrollment approve rack-1 --labels " + agent.ReservedLabelPrefix + "trust=prod"),
		Args:    arguments(1, 1),
	}
	labels := cmd.Flags().StringToString("labels", nil, reservedLabelsUsage)
	return p.quick(cmd, func(ctx context.Context, r *remote, args []string) error {
		if err := agentapi.ValidateConferred(*labels); err != nil {
			return usagef("--labels: %v", err)
		}
		return r.decideEnrollment(ctx, args[0], agent.Decision{Verdict: agent.Admit, Labels: *labels}, "approved")
	})
}

func (p *Program) enrollmentDeny() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "deny ID|NAME",
		Short:   "Deny a waiting machine; it can ask again while its token is valid",
		Example: p.example(`$0 enrollment deny rack-1 --reason "not one of ours"`),
		Args:    arguments(1, 1),
	}
	reason := cmd.Flags().String("reason", "", "`text` for the machine's log")
	return p.quick(cmd, func(ctx context.Context, r *remote, args []string) error {
		return r.decideEnrollment(ctx, args[0], agent.Decision{Verdict: agent.Deny, Reason: *reason}, "denied")
	})
}

func (r *remote) heldEnrollments(ctx context.Context) (held adminapi.List[agent.HeldEnrollment], err error) {
	err = r.call(ctx, http.MethodGet, adminapi.EnrollmentsPath, nil, &held)
	if apierrors.IsNotFound(err) {
		err = fmt.Errorf("this control plane is too old to hold enrollments: %w", err)
	}
	return held, err
}

// decideEnrollment decides the only held enrollment that has arg as its ID or name.
func (r *remote) decideEnrollment(ctx context.Context, arg string, d agent.Decision, done string) error {
	held, err := r.heldEnrollments(ctx)
	if err != nil {
		return err
	}
	var ids []string
	var name string
	for _, e := range held.Items {
		if id := url.PathEscape(e.ID); id == arg || e.Name == arg {
			ids, name = append(ids, id), e.Name
		}
	}
	switch {
	case len(ids) == 0:
		return fmt.Errorf(`no held enrollment has the ID or name %q: see "enrollment list"`, arg)
	case len(ids) > 1:
		return fmt.Errorf("%d enrollments match %s: use the ID in the machine's log, one of %s", len(ids), arg, abbreviate(ids))
	}
	if err := r.call(ctx, http.MethodPost, adminapi.EnrollmentsPath+"/"+ids[0], d, nil); err != nil {
		return err
	}
	return r.done("%s the enrollment of %s", done, name)
}
