package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/keelson-dev/keelson/bench/internal/programs"
)

// assetsVariable names the directory in which envtest looks for its binaries.
const assetsVariable = "KUBEBUILDER_ASSETS"

const kubeName = "kube-apiserver"

// install gives a contender kube-apiserver, from a directory or wherever it is found, together with etcd, and returns its version.
func (c *contender) install(ctx context.Context, folder string) (version string, err error) {
	program, err := programs.Find(cmp.Or(folder, os.Getenv(assetsVariable)), kubeName)
	if err != nil {
		return "", err
	}
	if version, err = programs.Version(ctx, program); err != nil {
		return "", err
	}
	if err := os.Mkdir(c.assets, 0o755); err != nil {
		return "", err
	}
	return version, errors.Join(
		os.Symlink(program, filepath.Join(c.assets, kubeName)),
		execute(ctx, "go", "build", "-o", filepath.Join(c.assets, "etcd"), "go.etcd.io/etcd/server/v3"),
	)
}

// execute runs a command that prints nothing unless it fails.
func execute(ctx context.Context, name string, args ...string) error {
	if out, err := exec.CommandContext(ctx, name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("envtest: %s %s: %w: %s", name, strings.Join(args, " "), err, out)
	}
	return nil
}
