package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/keelson-dev/keelson/internal/files"
)

// install puts this binary into a folder, under the name of each program, and prints the folder.
func install(_ context.Context, args []string, out io.Writer) error {
	o := newOptions("assets", out)
	dir := o.String("p", "", "the folder for the programs; empty means one in the user's cache directory")
	if err := o.parse(args, "Keelson "+version()); err != nil {
		return err
	}
	if *dir == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return fmt.Errorf("%w; or name a folder with -p", err)
		}
		*dir = filepath.Join(cache, "keelson", "assets", version())
	}
	folder, err := filepath.Abs(*dir)
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	for name := range programs {
		if runtime.GOOS == "windows" {
			name += ".exe"
		}
		if err := replace(filepath.Join(folder, name), self); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	_, err = fmt.Fprintln(out, folder)
	return err
}

// version names the release that the binary is of, so that those of two don't take each other's place.
func version() string {
	if info, ok := debug.ReadBuildInfo(); ok && strings.HasPrefix(info.Main.Version, "v") {
		return info.Main.Version
	}
	return "devel"
}

// replace copies a program to a path in one step: who starts the one that is there meanwhile gets it whole.
func replace(path, program string) error {
	data, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	return files.ReplacePath(path, data, 0o755)
}
