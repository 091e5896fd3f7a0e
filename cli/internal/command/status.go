package command

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/adminapi"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/collection/shortlist"
)

// report is the result of the command status.
type report struct {
	adminapi.Status
	Quorum   bool       `json:"quorum"`
	Machines []machines `json:"machines,omitempty"`
	Problems []problem  `json:"problems"` // hides those of Status, which it includes

	HeldEnrollments []string `json:"heldEnrollments,omitempty"` // the names that they ask for
	UnreadySets     []string `json:"unreadySets,omitempty"`
	UnavailableSets []string `json:"unavailableSets,omitempty"`
	UnownedData     []string `json:"unownedData,omitempty"`
	UnavailableData []string `json:"unavailableData,omitempty"`

	directories     []dataDirectory
	replacedMachine bool // some data is on a machine that has lost its name

	strandedData  []string // those of UnavailableData that have an agent.DataStatus.Reason
	drainedData   []string // except these, of per-agent units that a drain has stopped
	delayedData   []string // the others
	mayBeElecting bool     // there was no time to wait for a quorum
}

// machines counts the nodes, or the agents of one kind.
type machines struct {
	Resource     string   `json:"resource"`
	Total        int      `json:"total"`
	NotReady     []string `json:"notReady,omitempty"`
	Draining     []string `json:"draining,omitempty"`
	DrainedNames []string `json:"drainedNames,omitempty"` // that have no object
	Error        string   `json:"error,omitempty"`        // why they cannot be listed
	agentHealth
}

type problem struct {
	Message string `json:"message"`
	Advice  string `json:"advice,omitempty"`
	Warning bool   `json:"warning,omitempty"` // it does not change the exit code
}

func (p *Program) statusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the cluster's health, and what to do about each problem",
		Long: `Show the members, quorum, machines, storage, certificates and last backup, and what to do about each problem.
The exit code is 1 if there is a problem other than a warning.`,
		Example: p.example("$0 status", "$0 status -o json"),
	}
	return p.quick(withOutput(cmd), func(ctx context.Context, r *remote, _ []string) error {
		s, err := r.settledReport(ctx)
		if err != nil {
			return err
		}
		s.diagnose(time.Now())
		if err := printResult(cmd, s, s.print); err != nil {
			return err
		}
		if slices.ContainsFunc(s.Problems, func(p problem) bool { return !p.Warning }) {
			return &client.ExitError{Code: 1}
		}
		return nil
	})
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
	// A member notices a lost quorum only after a while, but its probes show it at once.
	if slices.ContainsFunc(s.Members, func(m adminapi.Member) bool { return strings.Contains(m.Problem, "no quorum") }) {
		s.Quorum = false
		return s, nil
	}
	s.UnreadySets, s.UnavailableSets = r.troubledSets(ctx)
	if len(r.declaredKinds()) > 0 {
		dirs, _ := r.dataDirectories(ctx, client.Cached()) // a user may not be permitted to list them
		s.noteData(dirs)
	}
	kinds := r.agentKinds()
	if len(kinds) > 0 {
		held, _ := r.heldEnrollments(ctx) // only administrators see them, and only at a member that knows them
		for _, e := range held.Items {
			s.HeldEnrollments = append(s.HeldEnrollments, e.Name)
		}
	}
	if r.Pods {
		kinds = append(kinds, kind.Node.Kind())
	}
	for _, k := range kinds {
		if m, served := r.countMachines(ctx, k); served {
			s.Machines = append(s.Machines, m)
		}
	}
	return s, nil
}

func (r *remote) countMachines(ctx context.Context, k *kind.Kind) (_ machines, served bool) {
	page, err := client.For(r.client, kind.Untyped(k)).List(ctx, client.Cached())
	m := machines{Resource: k.Plural, Total: len(page.Items), agentHealth: healthOf(page.Items)}
	if err != nil {
		m.Error = err.Error()
	}
	for _, obj := range page.Items {
		ready, draining := agent.Ready(obj), agentapi.ShowsDraining(obj)
		if node, ok := obj.(*corev1.Node); ok {
			draining = node.Spec.Unschedulable
			ready = slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
				return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
			})
		}
		if !ready {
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

// diagnose fills in Problems.
func (s *report) diagnose(now time.Time) {
	s.Problems = []problem{}
	s.diagnoseMembers()
	for _, message := range s.Status.Problems {
		s.Problems = append(s.Problems, healthProblem(message))
	}
	for _, m := range s.Machines {
		if m.Error != "" {
			s.warn("cannot list the "+m.Resource+": "+m.Error, "")
		}
		if len(m.DrainedNames) > 0 {
			s.warn(fmt.Sprintf("%s that are gone, and stay drained if they return within a day: %s", m.Resource,
				abbreviate(m.DrainedNames)),
				`run "uncordon NAME" for those that are to take work again`)
		}
		s.diagnoseAgentHealth(&m)
		if len(m.NotReady) > 0 {
			s.fail(fmt.Sprintf("%s that are not ready: %s", m.Resource, abbreviate(m.withOfflineTimes(m.NotReady))),
				"check that they run and reach the API, or delete the objects of those that are permanently gone"+s.dataAtStake(m.NotReady))
		}
	}
	if len(s.UnavailableSets) > 0 {
		s.fail("sets that have no available unit: "+abbreviate(s.UnavailableSets), `run "explain" for each, and "logs" for its units`)
	}
	if len(s.UnreadySets) > 0 {
		s.warn("sets that are not ready: "+abbreviate(s.UnreadySets), `run "rollout status" for each`)
	}
	s.diagnoseRestore()
	s.diagnoseData()
	if len(s.HeldEnrollments) > 0 {
		s.warn("enrollments that are held: "+abbreviate(s.HeldEnrollments), `see "enrollment list", and approve or deny them`)
	}
	for _, c := range s.Certificates {
		if c.Due {
			s.warn(fmt.Sprintf("the certificate %s expires %s", c.Name, relative(c.Expires)), `replace it, or run "certificate rotate-ca trust"`)
		}
	}
	if s.CARotation != "" {
		s.warn("a rotation of the CA is in progress", caAdvice(s.CARotation))
	}
	switch b := s.Backups; {
	case s.Storage == nil: // there is no quorum, so this is unknown
	case b == nil:
		s.warn("no backups are scheduled", "start the server with --backup-dir or --backup-url")
	case b.Error != "":
		s.fail("cannot list the backups: "+b.Error, "check the storage and the server's access to it")
	case b.Last.IsZero():
		s.warn("this cluster has no backup yet", `run "backup save"`)
	case now.Sub(b.Last) > b.Every.Duration+max(b.Every.Duration, 10*time.Minute):
		s.fail(fmt.Sprintf("the last backup was %s, but one is due every %s", relative(b.Last), b.Every.Duration), `run "backup save" to see why`)
	}
}

func (s *report) diagnoseMembers() {
	if !s.Quorum {
		s.fail("this member has no quorum, so nothing can be written", s.quorumAdvice())
	}
	voters := 0
	for _, m := range s.Members {
		if m.Voter {
			voters++
		}
		if !m.Healthy && s.Quorum && !strings.Contains(m.Problem, "catching up") {
			s.fail("member "+m.Name+": "+m.Problem, `check its log, disk and network; if it is permanently lost, run "member remove `+m.Name+`"`)
		} else if !m.Healthy && s.Quorum {
			s.warn("member "+m.Name+": "+m.Problem, "")
		}
	}
	if len(s.Founders) > 0 {
		s.warn("members that would found a second cluster if they lost their data directory: "+abbreviate(s.Founders),
			"add --join with another member's URL to their flags, and restart them")
	}
	if voters > 0 && voters%2 == 0 {
		s.warn(fmt.Sprintf("%d voters tolerate no more failures than %d", voters, voters-1), `add a member, with "token create member"`)
	}
}

// healthProblem separates the advice from a line of ControlPlane.Health.
func healthProblem(message string) problem {
	if usage, _, found := strings.Cut(message, ": delete objects"); found {
		return problem{Message: usage, Advice: "delete objects, or give every control plane more memory or a larger --storage-quota"}
	}
	return problem{Message: message, Advice: healthAdvice(message)}
}

func (s *report) fail(message, advice string) {
	s.Problems = append(s.Problems, problem{Message: message, Advice: advice})
}

func (s *report) warn(message, advice string) {
	s.Problems = append(s.Problems, problem{Message: message, Advice: advice, Warning: true})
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
	if u := s.Storage; u != nil && u.QuotaBytes > 0 {
		fmt.Fprintf(w, "Storage:\t%s of %s (%d%%)\n", formatBytes(u.UsedBytes), formatBytes(u.QuotaBytes), 100*u.UsedBytes/u.QuotaBytes)
		if len(u.LimitedBy) > 0 {
			fmt.Fprintf(w, "Quota set by:\t%s\n", strings.Join(u.LimitedBy, ", "))
		}
	} else if u != nil {
		fmt.Fprintf(w, "Storage:\t%s, without a quota\n", formatBytes(u.UsedBytes))
	}
	if len(s.Certificates) > 0 {
		first := slices.MinFunc(s.Certificates, func(a, b adminapi.Certificate) int { return a.Expires.Compare(b.Expires) })
		fmt.Fprintf(w, "Certificates:\tthe first to expire is %s, %s\n", first.Name, relative(first.Expires))
	}
	if b := s.Backups; b != nil && b.Error == "" {
		fmt.Fprintf(w, "Last backup:\t%s\n", relative(b.Last))
		if b.Cluster != "" {
			fmt.Fprintf(w, "Cluster ID:\t%s\nNext restore:\t%s\n", b.Cluster, s.nextRestore())
		}
	}
	for _, p := range s.Problems {
		fmt.Fprintf(w, "\n%s: %s\n", map[bool]string{true: "Warning", false: "Problem"}[p.Warning], p.Message)
		if p.Advice != "" {
			fmt.Fprintf(w, "  To do: %s\n", p.Advice)
		}
	}
}

// abbreviate lists the first few names.
func abbreviate(names []string) string { return shortlist.Join(names, 5) }
