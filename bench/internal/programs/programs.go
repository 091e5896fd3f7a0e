// Package programs finds the Kubernetes binaries.
package programs

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// Find returns the full path of a Kubernetes binary in a directory, or in PATH if the directory is empty.
func Find(folder, name string) (string, error) {
	if folder != "" {
		name = filepath.Join(folder, name)
	}
	path, err := exec.LookPath(name)
	if err != nil {
		return "", fmt.Errorf("bench: %w; to build it: compat/conformance/build DIR %s", err, filepath.Base(name))
	}
	return filepath.Abs(path)
}

// Version returns the version that a Kubernetes binary reports.
func Version(ctx context.Context, program string) (string, error) {
	out, err := exec.CommandContext(ctx, program, "--version").Output()
	if err != nil {
		return "", fmt.Errorf("bench: %s --version: %w", program, err)
	}
	said := strings.TrimSpace(string(out))
	version, ok := strings.CutPrefix(said, "Kubernetes ")
	if !ok {
		return "", fmt.Errorf("bench: %s says that it is %q: it is not that of Kubernetes", program, said)
	}
	return version, nil
}
