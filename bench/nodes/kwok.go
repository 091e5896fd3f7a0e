package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

const (
	kwokVersion = "v0.8.0"

	// stagesSource is where the directory for -stages is published.
	stagesSource = "the directory kustomize/stage of github.com/kubernetes-sigs/kwok " + kwokVersion
)

// findStages returns the files below dir with the stages that kwok calls fast: nodes and pods are ready at once.
func findStages(dir string) ([]string, error) {
	if dir == "" {
		return nil, fmt.Errorf("nodes: kwok needs -stages DIR; want %s, or -kubernetes none", stagesSource)
	}
	var stages []string
	for _, set := range []string{"node/fast", "node/heartbeat-with-lease", "pod/fast"} {
		files, err := filepath.Glob(filepath.Join(dir, set, "*-*.yaml"))
		if err != nil || len(files) == 0 {
			return nil, fmt.Errorf("nodes: -stages %s has no stages in %s; want %s", dir, set, stagesSource)
		}
		stages = append(stages, files...)
	}
	return stages, nil
}

// installKwok compiles kwok into dir, and returns its path.
func installKwok(ctx context.Context, dir string) (string, error) {
	install := exec.CommandContext(ctx, "go", "install", "sigs.k8s.io/kwok/cmd/kwok@"+kwokVersion)
	install.Env = append(os.Environ(), "GOBIN="+dir)
	if out, err := install.CombinedOutput(); err != nil {
		return "", fmt.Errorf("nodes: compile kwok %s: %w: %s", kwokVersion, err, out)
	}
	return filepath.Join(dir, "kwok"), nil
}
