//go:build !unix

package agent

import (
	"context"
	"os"
)

func copyUntil(exited context.Context, to lossyWriter, from *os.File) {
	_ = copyOutput(exited, to, from) // only a writer can fail
}

func withDeadlines(terminal *os.File) *os.File { return terminal }
