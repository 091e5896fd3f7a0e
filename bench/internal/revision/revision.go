// Package revision builds commands with the Keelson of a commit. It requires git and tar, and a working directory in the module bench.
package revision

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// WorkingTree stands for a commit, and means the files as they are.
const WorkingTree = ""

// Has reports whether a commit has a path, which starts at the top of the repository.
func Has(ctx context.Context, commit, path string) (bool, error) {
	cmd := exec.CommandContext(ctx, "git", "ls-tree", "--full-tree", "--end-of-options", commit, path)
	cmd.Stderr = os.Stderr
	listed, err := cmd.Output()
	if err != nil {
		return false, fmt.Errorf("read the commit %s: %w", commit, err)
	}
	return len(listed) > 0, nil
}

// Build puts the binaries of packages into dir, which is an absolute path. A package is one of Keelson's, or is relative to the module
// bench, which is always that of the working tree. So are the other dependencies. With -trimpath, the build cache serves a repeated build.
func Build(ctx context.Context, commit, dir string, tags []string, packages ...string) error {
	const script = `set -e
commit=$1 dir=$2 tags=$3
shift 3
cd "$(dirname "$(go env GOMOD)")"
mkdir -p "$dir/source"
cp go.mod go.sum "$dir"
if [ -n "$commit" ]; then
	git -C .. archive -o "$dir/source.tar" --end-of-options "$commit"
	tar -xf "$dir/source.tar" -C "$dir/source"
	cp ../go.mod "$dir/source"
	go mod edit -replace "github.com/keelson-dev/keelson=$dir/source" "$dir/go.mod"
fi
go build -trimpath -tags "$tags" -mod=mod -modfile "$dir/go.mod" -o "$dir/" "$@"`
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-c", script, "sh", commit, dir, strings.Join(tags, ",")}, packages...)...)
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("build %s with the commit %q: %w", strings.Join(packages, " and "), commit, err)
	}
	return nil
}
