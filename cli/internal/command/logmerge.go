package command

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	kruntime "k8s.io/apimachinery/pkg/runtime"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/logstream"
)

// printAll prints the logs of the units that a query selects, one after the other. A log that cannot be read does not hide the rest.
func (l *logRequest) printAll(ctx context.Context, r *remote, q query) error {
	units, err := r.list(ctx, q)
	if err != nil {
		return err
	}
	slices.SortFunc(units.Rows, func(a, b row) int { // indexes in their numerical order
		x, y := a.Object.GetName(), b.Object.GetName()
		return cmp.Or(len(x)-len(y), strings.Compare(x, y))
	})
	var tried, failed int
	for _, unit := range units.Rows {
		name, s := unit.Object.GetName(), unitStatusOf(unit.Object)
		noLog := (l.Previous && s.LastFailure() == nil) || (!l.Previous && !hasLog(&s))
		if noLog {
			continue
		}
		tried++
		lines := &linePrefixer{to: r.cmd.OutOrStdout(), name: name}
		if err := errors.Join(l.printOne(ctx, r, q.resource.Kind, name, lines), lines.flush()); ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			r.note("%s: %v", name, err)
			if !apierrors.IsNotFound(err) { // sets delete units all the time
				failed++
			}
		}
	}
	if l.Previous && l.set != nil {
		switch printed, err := l.printSetFailure(ctx, r, units.Rows); {
		case apierrors.IsForbidden(err): // roles for the logs of units do not include it, and must stay sufficient
			if tried == 0 {
				r.note("cannot look for the failure of a deleted unit: %v", err)
			}
		case err != nil:
			return err
		case printed:
			tried++
		}
	}
	switch {
	case failed > 0:
		return fmt.Errorf("cannot read %d of %d logs", failed, tried)
	case tried == 0 && l.Previous:
		r.note("%d %s match, and none has failed", len(units.Rows), q.resource.Plural)
	case tried == 0:
		r.note("%d %s match, and none has a log", len(units.Rows), q.resource.Plural)
	}
	return nil
}

// printSetFailure prints the last failed run of the request's set, unless that is the run of one of these units.
func (l *logRequest) printSetFailure(ctx context.Context, r *remote, units []row) (printed bool, _ error) {
	sets := client.For(r.client, kind.Untyped(l.set.resource.Kind))
	body, err := sets.Stream(ctx, l.set.namespace, l.set.name, agentapi.FailedLogSubresource, l.Query())
	if err != nil {
		return false, client.IgnoreNotFound(err)
	}
	defer body.Close()
	var log agentapi.FailedLog
	if err := json.NewDecoder(body).Decode(&log); err != nil {
		return false, fmt.Errorf("read the set's last failure: %w", err)
	}
	if slices.ContainsFunc(units, func(unit row) bool { return unit.Object.GetUID() == log.UID }) {
		return false, nil
	}

	r.note("%s has been deleted; the log of its failed run was saved at %s", log.Unit, log.SavedAt.UTC().Format(time.RFC3339))
	lines := &linePrefixer{to: r.cmd.OutOrStdout(), name: log.Unit}
	if l.tailLines >= 0 {
		err = copyTail(lines, bytes.NewReader(log.Text), l.tailLines)
	} else {
		_, err = lines.Write(log.Text)
	}
	return true, errors.Join(err, lines.flush())
}

func unitStatusOf(unit *object) (s agent.UnitStatus) {
	fields, _ := unit.Object["status"].(map[string]any)
	_ = kruntime.DefaultUnstructuredConverter.FromUnstructured(fields, &s) // the server has encoded it from that type
	return s
}

// hasLog reports whether a unit has worked on its agent, or has left a saved log for a retry or sleep.
func hasLog(s *agent.UnitStatus) bool {
	if s.Agent != "" {
		return s.StartedAt != nil || s.Reason != ""
	}
	return s.Keelson != nil && s.Keelson.Retries+s.Keelson.Sleeps > 0
}

// maxLineBytes is where a line that has no end yet is broken.
const maxLineBytes = 1 << 20

// linePrefixer puts the name of a unit before each line, and writes only whole lines.
type linePrefixer struct {
	to         io.Writer
	name       string
	timestamps bool
	millis     int64 // of the next write
	line       []byte
}

func (p *linePrefixer) Write(text []byte) (int, error) {
	for part := range bytes.Lines(text) {
		if len(p.line) == 0 {
			p.line = fmt.Appendf(p.line, "[%s] ", p.name)
			if p.timestamps {
				p.line = append(p.line, logstream.Timestamp(p.millis)...)
			}
		}
		part, ends := bytes.CutSuffix(part, []byte("\n"))
		if p.line = append(p.line, part...); ends || len(p.line) >= maxLineBytes {
			if err := p.flush(); err != nil {
				return 0, err
			}
		}
	}
	return len(text), nil
}

// flush ends the line, if one has begun.
func (p *linePrefixer) flush() (err error) {
	if len(p.line) > 0 {
		_, err = p.to.Write(append(p.line, '\n'))
		p.line = nil
	}
	return err
}
