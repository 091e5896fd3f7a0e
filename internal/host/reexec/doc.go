// Package reexec records whether this process's main has called process.Main, so that the binary may be executed again as a supervisor.
package reexec
