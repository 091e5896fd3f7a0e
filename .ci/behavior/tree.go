package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

const releasesFile = ".ci/released"

// tree is a directory that has the library of the working tree, and the programs and tests of the last release.
type tree struct {
	dir     string
	release string
	tests   map[string][]string // the release's test files, by directory; both are relative to dir
}

func newTree(checkout, dir string) (*tree, error) {
	list, err := os.ReadFile(filepath.Join(checkout, releasesFile))
	if err != nil {
		return nil, err
	}
	releases := strings.Fields(string(list))
	if len(releases) == 0 {
		return nil, errors.New(releasesFile + " is empty, want a commit on each line")
	}

	t := &tree{release: releases[len(releases)-1], tests: map[string][]string{}}
	if t.dir, err = filepath.EvalSymlinks(dir); err != nil { // as go list reports it
		return nil, err
	}
	if err := os.Chmod(dir, 0o755); err != nil { // some tests run programs as another user
		return nil, err
	}
	if err := t.copyLibrary(checkout); err != nil {
		return nil, err
	}
	return t, t.extractRelease(checkout)
}

// isReleased reports whether the tree has a file as it is in the release. The list of releases belongs to the fixtures in testdata.
func isReleased(name string, content []byte) bool {
	if isExample(name) || isTestdata(name) || name == releasesFile {
		return true
	}
	if !strings.HasSuffix(name, "_test.go") {
		return false
	}
	parsed, err := parser.ParseFile(token.NewFileSet(), name, content, parser.PackageClauseOnly)
	return err == nil && strings.HasSuffix(parsed.Name.Name, "_test")
}

func isExample(name string) bool  { return strings.HasPrefix(name, "examples/") }
func isTestdata(name string) bool { return strings.Contains("/"+name, "/testdata/") }

// copyLibrary includes the changes that are not committed.
func (t *tree) copyLibrary(checkout string) error {
	names, err := output(checkout, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return err
	}
	for name := range strings.SplitSeq(strings.TrimSuffix(string(names), "\x00"), "\x00") {
		info, err := os.Stat(filepath.Join(checkout, name))
		if errors.Is(err, fs.ErrNotExist) { // its deletion is not committed
			continue
		}
		if err != nil {
			return err
		}
		content, err := os.ReadFile(filepath.Join(checkout, name))
		if err != nil {
			return err
		}
		if isReleased(name, content) {
			continue
		}
		if err := t.write(name, content, info.Mode()); err != nil {
			return err
		}
	}
	return nil
}

func (t *tree) extractRelease(checkout string) error {
	archive, err := output(checkout, "git", "archive", t.release)
	if err != nil {
		return fmt.Errorf("read release %s, which needs a full clone (git fetch --unshallow): %w", t.release, err)
	}
	for files := tar.NewReader(bytes.NewReader(archive)); ; {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		content, err := io.ReadAll(files)
		if err != nil {
			return err
		}
		name := header.Name
		if header.Typeflag != tar.TypeReg || !isReleased(name, content) {
			continue
		}

		if strings.HasSuffix(name, "_test.go") && !isTestdata(name) {
			name = t.freeName(name)
			t.tests[path.Dir(name)] = append(t.tests[path.Dir(name)], name)
		}
		if err := t.write(name, content, header.FileInfo().Mode()); err != nil {
			return err
		}
	}
}

// freeName keeps an external test from replacing an internal one that has taken its name since.
func (t *tree) freeName(name string) string {
	if _, err := os.Stat(filepath.Join(t.dir, name)); err != nil {
		return name
	}
	return path.Join(path.Dir(name), "released_"+path.Base(name))
}

func (t *tree) write(name string, content []byte, mode fs.FileMode) error {
	file := filepath.Join(t.dir, name)
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, content, mode.Perm())
}
