package command

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/shortlist"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// report is the result of the status command.
type report struct {
	adminapi.Status
	Quorum   bool       `json:"quorum"`
	Machines []machines `json:"machines,omitempty"`
	Problems []problem  `json:"problems"` // a summary of List; it hides those of Status

	List adminapi.ProblemList `json:"list"`

	HeldEnrollments []string `json:"heldEnrollments,omitempty"` // the names that they ask for
	UnreadySets     []string `json:"unreadySets,omitempty"`
	UnavailableSets []string `json:"unavailableSets,omitempty"`
	UnownedData     []string `json:"unownedData,omitempty"`
	UnavailableData []string `json:"unavailableData,omitempty"`

	mayBeElecting bool // there was no time to wait for a quorum
}

// machines counts the nodes, or the agents of one kind.
type machines struct {
	Resource     string   `json:"resource"`
	Total        int      `json:"total"`
	NotReady     []string `json:"notReady,omitempty"`
	Draining     []string `json:"draining,omitempty"`
	DrainedNames []string `json:"drainedNames,omitempty"` // those that have no object
	Error        string   `json:"error,omitempty"`        // why they cannot be listed
	agentHealth
}

func (p *Program) statusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the cluster's health, and what to do about each problem",
		Long: `Show the members, quorum, machines, gateways, storage, certificates and last backup, what to do about each
problem, and the problems that have ended recently. The exit code is 1 if there is a problem other than a warning.`,
		Example: p.example("$0 status", "$0 status -o json"),
	}
	return p.quick(withOutput(cmd), func(ctx context.Context, r *remote, _ []string) error {
		s, err := r.settledReport(ctx)
		if err != nil {
			return err
		}
		if s.List, err = r.problemList(ctx, s); err != nil {
			return err
		}
		s.summarize()
		if err := printResult(cmd, s, s.print); err != nil {
			return err
		}
		if s.List.Count().Failures > 0 {
			return &client.ExitError{Code: 1}
		}
		return nil
	})
}

// settledReport is like report, but waits out an election. An election looks like a lost quorum, whose remedy discards data.
func (r *remote) settledReport(ctx context.Context) (*report, error) {
	s, err := r.report(ctx)
	if err != nil || s.Quorum {
		return s, err
	}
	for deadline := time.Now().Add(problems.ElectionTime); !s.Quorum && time.Now().Before(deadline); {
		if !rungroup.Sleep(ctx, 500*time.Millisecond) {
			s.mayBeElecting = true
			break
		}
		if again, err := r.report(ctx); err == nil {
			s = again
		}
	}
	return s, nil
}

func (r *remote) report(ctx context.Context) (*report, error) {
	s := &report{Quorum: true}
	err := r.call(ctx, http.MethodGet, adminapi.StatusPath, nil, &s.Status)
	if apierrors.IsServiceUnavailable(err) {
		if members, membersErr := r.members(ctx); membersErr == nil {
			s.Members, s.Quorum = members, false
			return s, nil
		}
	}
	if err != nil {
		return nil, err
	}
	if s.Quorum = problems.HasQuorum(s.Members); !s.Quorum {
		return s, nil
	}
	for _, k := range r.machineKinds() {
		if m, served := r.countMachines(ctx, k); served {
			s.Machines = append(s.Machines, m)
		}
	}
	return s, nil
}

func (p *Program) machineKinds() []*kind.Kind {
	if p.Pods {
		return append(p.agentKinds(), kind.Node.Kind())
	}
	return p.agentKinds()
}

func (r *remote) countMachines(ctx context.Context, k *kind.Kind) (_ machines, served bool) {
	page, err := client.For(r.client, kind.Untyped(k)).List(ctx, client.Cached())
	m := machines{Resource: k.Plural, Total: len(page.Items), agentHealth: healthOf(page.Items)}
	if err != nil {
		m.Error = err.Error()
	}
	for _, obj := range page.Items {
		draining := agentapi.ShowsDraining(obj)
		if node, ok := obj.(*corev1.Node); ok {
			draining = node.Spec.Unschedulable
		}
		if !problems.MachineReady(obj) {
			m.NotReady = append(m.NotReady, obj.GetName())
		}
		if draining {
			m.Draining = append(m.Draining, obj.GetName())
		}
	}
	m.DrainedNames = slices.DeleteFunc(r.drainedNames(ctx, k), func(name string) bool {
		return err != nil || slices.ContainsFunc(page.Items, func(obj kind.Instance) bool { return obj.GetName() == name })
	})
	return m, !apierrors.IsNotFound(err)
}

func (s *report) print(w io.Writer) {
	printMembers(w, s.Members)
	fmt.Fprintf(w, "\nQuorum:\t%s\n", map[bool]string{true: "yes", false: "no"}[s.Quorum])
	for _, m := range s.Machines {
		if m.Error == "" {
			title := strings.ToUpper(m.Resource[:1]) + m.Resource[1:]
			fmt.Fprintf(w, "%s:\t%d of %d ready, %d draining%s\n", title, m.Total-len(m.NotReady), m.Total, len(m.Draining), m.counts())
		}
	}
	s.printGateways(w)
	if u := s.Storage; u != nil && u.QuotaBytes > 0 {
		fmt.Fprintf(w, "Storage:\t%s of %s (%d%%)\n", formatBytes(u.UsedBytes), formatBytes(u.QuotaBytes), 100*u.UsedBytes/u.QuotaBytes)
		if len(u.LimitedBy) > 0 {
			fmt.Fprintf(w, "Quota set by:\t%s\n", strings.Join(u.LimitedBy, ", "))
		}
	} else if u != nil {
		fmt.Fprintf(w, "Storage:\t%s, without a quota\n", formatBytes(u.UsedBytes))
	}
	if all := s.allCertificates(); len(all) > 0 {
		first := slices.MinFunc(all, func(a, b adminapi.Certificate) int { return a.Expires.Compare(b.Expires) })
		fmt.Fprintf(w, "Certificates:\tthe first to expire is %s, %s\n", first.Name, relative(first.Expires))
	}
	if b := s.Backups; b != nil && b.Error == "" {
		fmt.Fprintf(w, "Last backup:\t%s\n", relative(b.Last))
		if b.Cluster != "" {
			fmt.Fprintf(w, "Cluster ID:\t%s\nNext restore:\t%s\n", b.Cluster, s.nextRestore())
		}
	}
	s.printProblems(w)
}

// printGateways has a line for each state.
func (s *report) printGateways(w io.Writer) {
	const listed = 20
	byState := map[string][]string{}
	for _, g := range s.Gateways {
		state := cmp.Or(strings.ToLower(g.State), "with a kubeconfig")
		byState[state] = append(byState[state], printable(g.Name))
	}
	for _, state := range slices.Sorted(maps.Keys(byState)) {
		fmt.Fprintf(w, "Gateways:\t%d %s: %s\n", len(byState[state]), state, shortlist.Join(byState[state], listed))
	}
}

// allCertificates returns those of the control plane and of the gateways that have not stopped.
func (s *report) allCertificates() []adminapi.Certificate {
	all := slices.Clone(s.Certificates)
	for _, g := range s.Gateways {
		if !g.Expires.IsZero() && g.State != string(gatewayapi.Stopped) {
			all = append(all, adminapi.Certificate{Name: "that of the gateway " + printable(g.Name), Expires: g.Expires})
		}
	}
	return all
}

// nextRestore names the backup that a restore would use.
func (s *report) nextRestore() string {
	switch {
	case slices.ContainsFunc(s.Status.Problems, func(line string) bool { return strings.HasPrefix(line, adminapi.RestoreProblem+":") }):
		return "would not bring this cluster back"
	case s.Backups.Newest == "":
		return "has no backup of this cluster"
	}
	return s.Backups.Newest
}

// abbreviate lists the first few names.
func abbreviate(names []string) string { return shortlist.Join(names, 5) }
