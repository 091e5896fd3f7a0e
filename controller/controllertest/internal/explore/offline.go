package explore

import (
	"regexp"
	"slices"
	"strings"
)

// connectionError matches the errors of the package net for a connection that cannot be opened. Controllers often wrap only their text.
var connectionError = regexp.MustCompile(`\bdial (tcp|udp|unix)[46]?\b`)

// Logged tells the run about an error that the process has logged, and may not return.
func (p *Process) Logged(err error) {
	if err == nil || !connectionError.MatchString(err.Error()) {
		return
	}
	p.locked(func(r *Run) {
		s, _ := r.now()
		s.unreached = err.Error()
	})
}

// unreached returns why the controller may be waiting for its application at the end of a step, or an empty string.
func (s stage) unreached() string {
	if text := s.run.steps[s.step].unreached; text != "" {
		return "the controller cannot connect to its application: " + text
	}
	return ""
}

// noteOffline looks at the lasting problems of the unchanged samples. If a controller cannot connect to the application that it manages,
// the cause is that pods do not run, and other controllers that fail probably wait for it. If all can connect, the test has a fake, and
// a failure to connect in another run is a finding.
func (s *search) noteOffline(problems []problem) {
	failures := slices.DeleteFunc(slices.Clone(problems), func(p problem) bool { return p.check != checkErrors })
	i := slices.IndexFunc(failures, func(p problem) bool { return connectionError.MatchString(p.text) })
	if i < 0 {
		return
	}
	for _, p := range failures {
		s.offline = append(s.offline, p.subject())
	}
	s.offline = slices.Compact(s.offline)
	const text = "the controller cannot connect to its application, so the code after such calls does not run, and edits are not " +
		"compared: give it an in-memory fake\n  %s: %s\n  errors are not judged for: %s"
	s.notice(text, failures[i].object, shorten(failures[i].text, 300), strings.Join(s.offline, ", "))
}

// needsApplication reports whether a problem may go away if the application runs. The caller holds mu, or the run has ended.
func (r *Run) needsApplication(p problem) bool {
	if len(r.ref.offline) == 0 {
		return false
	}
	if p.check == checkErrors {
		mayBeWaiting := slices.Contains(r.ref.offline, p.subject()) && !strings.Contains(p.text, invalidMark)
		return connectionError.MatchString(p.text) || mayBeWaiting
	}
	s, i := r.now()
	if p.check != checkFinalizer || s.rest == nil {
		return false
	}
	_, name, _ := strings.Cut(p.object, " ")
	return slices.ContainsFunc(stage{run: r, step: i}.failing(anyError), func(failure problem) bool {
		return strings.HasSuffix(failure.object, " "+name) && connectionError.MatchString(failure.text)
	})
}
