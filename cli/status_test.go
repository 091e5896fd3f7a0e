package cli_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/adminapi"
)

func TestStatusJudgesAReleasedServerItself(t *testing.T) {
	t.Parallel()
	u := userOfMock(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case adminapi.StatusPath:
			fmt.Fprint(w, `{"member": "a", "storage": {}, "heldRuns": ["task default/db on b (\u001b)"],
				"members": [{"name": "a", "healthy": true}, {"name": "b", "problem": "it does not respond"}],
				"problems": ["storage quota: 9 of 10 bytes are used: delete objects, or more"]}`)
		case "/apis/farm.example.com/v1/boxes":
			fmt.Fprint(w, `{"apiVersion": "farm.example.com/v1", "kind": "BoxList", "items": [
				{"apiVersion": "farm.example.com/v1", "kind": "Box", "metadata": {"name": "off"}}]}`)
		default:
			http.NotFound(w, r)
		}
	})
	status := u.run("status")
	status.fails(t, 1, "")
	for _, want := range []string{
		"Problem: member b: it does not respond", `"member remove b"`, "Problem: storage quota: 9 of 10 bytes are used\n",
		"Problem: boxes that are not ready: off", "Warning: no backups are scheduled",
		`Warning: runs that the restored backup lacks: task default/db on b (\x1b)`,
	} {
		require.Contains(t, status.stdout.String(), want)
	}
}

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
