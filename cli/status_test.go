package cli_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

func TestStatusShowsTheList(t *testing.T) {
	t.Parallel()
	u := userOfMock(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case adminapi.StatusPath:
			fmt.Fprint(w, `{"members": [{"name": "a", "healthy": true}]}`)
		case adminapi.ProblemsPath:
			fmt.Fprint(w, `{"hidden": {"failures": 1}, "current": [
				{"cause": "SetNotReady", "severity": "warning", "heading": "sets", "entry": "x", "remedy": "look; at x"},
				{"cause": "SetNotReady", "severity": "warning", "heading": "sets", "entry": "y", "remedy": "look; at y"},
				{"cause": "Later", "severity": "warning", "object": {"kind": "Box", "name": "b"}, "message": "it \u001b"}],
			"ended": [{"cause": "CrashLoop", "message": "gone", "since": "2020-01-01T00:00:00Z", "ended": "2020-01-01T00:05:00Z"}]}`)
		default:
			http.NotFound(w, r)
		}
	})
	text := u.run("status")
	text.fails(t, 1, "")
	require.Contains(t, text.stdout.String(), "Warning: sets: x, y\n  To do: look; at x; at y\n\nWarning: Box b: it \\x1b\n")
	require.Contains(t, text.stdout.String(), "Problem: objects that you may not read")
	require.Regexp(t, `ago +5m +CrashLoop +gone`, text.stdout.String())
	require.Regexp(t, `(?s)"list": \{.*"cause": "Later".*"unreadySets": \[\s*"x",\s*"y"`, u.run("status -o json").wait().stdout.String())
}

func TestExplainReportsThatHealthIsUnknown(t *testing.T) {
	t.Parallel()
	u := userOfMock(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"incomplete": "the list is outdated"}`) })
	require.Equal(t, "Its health is unknown: the list is outdated\n", u.run("explain namespace/default").succeeds(t))
}
