// Overlay selects the code that Keelson has for macOS in a build for Linux, so that it can be run here.
//
//	go run ./.ci/overlay DIR && go test -overlay DIR/overlay.json ./agent
//
// The overlay has the files that a build for macOS would compile, and runtime.GOOS is "darwin". A file that calls the other kernel
// cannot be compiled here. It is replaced by the file at the same path below testdata, or else its package keeps the files for Linux.
// Tests for Linux are kept in the examples, because they only observe the program.
package main

import (
	"encoding/json"
	"fmt"
	"go/build"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

const (
	system      = "darwin"
	substitutes = ".ci/overlay/testdata"
)

var (
	foreignCall = regexp.MustCompile(`\bunix\.Sysctl`)
	constraint  = regexp.MustCompile(`(?m)^//go:build .*$`)
	goos        = regexp.MustCompile(`\b(go)?runtime\.GOOS\b`)
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: overlay DIR")
		os.Exit(2)
	}
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "overlay:", err)
		os.Exit(1)
	}
}

func run(out string) error {
	changes := map[string]string{}
	err := filepath.WalkDir(".", func(dir string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || !entry.IsDir():
			return err
		case (dir != "." && strings.HasPrefix(entry.Name(), ".")) || entry.Name() == "testdata":
			return filepath.SkipDir
		}
		found, err := changesIn(dir)
		maps.Copy(changes, found)
		return err
	})
	if err != nil {
		return err
	}
	return write(changes, out)
}

// changesIn returns the new contents of a package's files, by path. Empty content removes a file.
func changesIn(dir string) (map[string]string, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return nil, err
	}
	changes := map[string]string{}
	for _, path := range paths {
		content, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		if substitute, err := os.ReadFile(filepath.Join(substitutes, path)); err == nil {
			content = substitute
		}
		text := withGOOS(string(content))
		here, there := builtFor("linux", path), builtFor(system, path)
		switch {
		case there && foreignCall.MatchString(text):
			return nil, nil
		case there && !here:
			name := "overlay_" + strings.ReplaceAll(filepath.Base(path), "_"+system, "")
			changes[filepath.Join(dir, name)] = constraint.ReplaceAllString(text, "")
		case here && !there && !isTestOfExample(path):
			changes[path] = ""
		case text != string(content):
			changes[path] = text
		}
	}
	return changes, nil
}

func isTestOfExample(path string) bool {
	return strings.HasSuffix(path, "_test.go") && strings.HasPrefix(path, "examples")
}

// withGOOS replaces runtime.GOOS in a file, and keeps the import in use.
func withGOOS(text string) string {
	use := goos.FindString(text)
	if use == "" {
		return text
	}
	return goos.ReplaceAllLiteralString(text, strconv.Quote(system)) + "\nvar _ = " + use + "\n"
}

func builtFor(target, path string) bool {
	context := build.Default
	context.GOOS = target
	ok, _ := context.MatchFile(filepath.Split(path)) // the compiler reports a file that cannot be parsed
	return ok
}

// write writes the changed files to a directory, with the overlay.json that lists them.
func write(changes map[string]string, out string) error {
	replace := map[string]string{}
	for path, text := range changes {
		original, err := filepath.Abs(path)
		if err != nil {
			return err
		}
		replace[original] = ""
		if text == "" {
			continue
		}
		replace[original] = filepath.Join(out, strings.ReplaceAll(path, "/", "-"))
		if err := os.WriteFile(replace[original], []byte(text), 0o644); err != nil {
			return err
		}
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(out, "overlay.json"), overlay, 0o644)
}
