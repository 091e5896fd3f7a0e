package command

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/adminapi"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// electionPatience is longer than the members need to replace a leader that has frozen.
const electionPatience = 6 * time.Second

// settledReport is report, but waits out an election. That looks like a lost quorum, whose remedy discards data.
func (r *remote) settledReport(ctx context.Context) (*report, error) {
	s, err := r.report(ctx)
	if err != nil || s.Quorum {
		return s, err
	}
	for deadline := time.Now().Add(electionPatience); !s.Quorum && time.Now().Before(deadline); {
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

func (s *report) quorumAdvice() string {
	if s.mayBeElecting {
		return "the members may be electing a leader: try again, with a longer --timeout"
	}
	return `start or reconnect the other members; if they are permanently lost, stop this one and run "member recover"`
}

// healthAdvice returns what to do about a line of ControlPlane.Health.
func healthAdvice(message string) string {
	switch component, _, _ := strings.Cut(message, ":"); component {
	case adminapi.BackupProblem:
		return `check the storage and the server's access to it, and run "backup save"`
	case adminapi.RetentionProblem:
		return "allow the server to delete backups, or raise --backup-keep"
	case adminapi.RestoreProblem:
		return `"backup list" shows each backup's cluster, and "backup save" takes a new one`
	case adminapi.MisdialProblem:
		return `if this was a member and has lost its data, stop it, run "member remove" at another member, and join with a new ` +
			"--data-dir; after a restore, stop the former members"
	}
	return "see the server's log"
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
