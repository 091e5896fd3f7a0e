package explore

import (
	"fmt"
	"strings"
)

// ReplayCommand returns the command that replays a finding in the tests that match pattern. It is for a POSIX shell, or for PowerShell
// if goos is windows. In PowerShell the variable would outlive the command, and limit every later exploration to this replay.
func ReplayCommand(goos, replay, pattern string) string {
	format, escapedQuote := "KEELSON_REPLAY='%s' go test -run '%s'", `'\''`
	if goos == "windows" {
		format, escapedQuote = "$env:KEELSON_REPLAY='%s'; go test -run '%s'; $env:KEELSON_REPLAY=$null", "''"
	}
	return fmt.Sprintf(format, strings.ReplaceAll(replay, "'", escapedQuote), strings.ReplaceAll(pattern, "'", escapedQuote))
}
