package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/wire"
)

// installer copies this executable to where envtest finds it.
type installer struct {
	notes    io.Writer // for the user; standard output is for scripts
	platform platform
}

func (in installer) run(_ context.Context, args []string, out io.Writer) error {
	switch command, rest := cutCommand(args); command {
	case "use":
		return in.use(rest, out)
	case "list":
		return in.list(rest, out)
	case "version":
		return newOptions("assets version", out).parse(append(rest, "--version"), "setup-envtest version: Keelson "+version())
	case "cleanup", "sideload":
		return fmt.Errorf("%s is not supported, since nothing is downloaded: want use, list or version", command)
	}
	o := newOptions("assets", out)
	dir := o.String("p", "", "the directory for the binaries; the default is in the user's cache directory")
	self := o.String("o", "", `copy this command to a file instead, to stand in for setup-envtest; "assets use --help" lists its flags`)
	if err := o.parse(args, "Keelson "+version()); err != nil {
		return err
	}
	if *self != "" {
		path := in.platform.executable(*self)
		if err := in.copySelf(path); err != nil {
			return err
		}
		return os.Chtimes(path, time.Time{}, time.Now()) // for make, it must be newer than its directory
	}
	path, err := in.install(*dir)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, path)
	return err
}

// cutCommand removes a setup-envtest command from the arguments. It may appear anywhere, except as a path.
func cutCommand(args []string) (command string, rest []string) {
	for i, arg := range args {
		isPath := i > 0 && slices.Contains([]string{"p", "o", "bin-dir"}, strings.TrimLeft(args[i-1], "-"))
		if !isPath && slices.Contains([]string{"use", "list", "version", "cleanup", "sideload"}, arg) {
			return arg, slices.Delete(slices.Clone(args), i, i+1)
		}
	}
	return "", args
}

// selection is the part of a setup-envtest command line that selects the binaries.
type selection struct {
	version, binDir string
	installedOnly   bool
}

// parseSelection declares the flags that use and list share, and parses the arguments.
func parseSelection(o options, args []string) (s selection, err error) {
	o.StringVar(&s.binDir, "bin-dir", "", "the directory under which to install; the default is the user's cache directory")
	for _, name := range []string{"i", "installed-only"} {
		o.BoolVar(&s.installedOnly, name, false, "list only what is installed; use never downloads anything")
	}
	o.only("os", runtime.GOOS)
	o.only("arch", runtime.GOARCH)
	o.accept("nothing is downloaded", "force? verify? index use-deprecated-gcs? remote-bucket remote-server v")
	if o.Parse(args) == nil && o.NArg() > 0 { // the version may appear between flags
		s.version, args = o.Arg(0), o.Args()[1:]
	}
	err = o.parse(args, "Keelson "+version())
	return s, err
}

// dir returns the directory of the binaries; empty means the default one.
func (s selection) dir() string {
	if s.binDir == "" {
		return ""
	}
	return filepath.Join(s.binDir, "k8s", fmt.Sprintf("%s-keelson-%s-%s", wire.DefaultVersion[1:], runtime.GOOS, runtime.GOARCH))
}

// served reports whether the selected version, if there is one, is the one that the binaries serve.
func (s selection) served() bool {
	v := strings.TrimRight(strings.TrimPrefix(s.version, "v"), "!")
	return v == "" || v == "latest" || strings.HasPrefix(v+".", "1.37.")
}

// list implements "setup-envtest list [VERSION]".
func (in installer) list(args []string, out io.Writer) error {
	s, err := parseSelection(newOptions("assets list", out), args)
	if err != nil || !s.served() {
		return err
	}
	dir, err := absoluteDir(s.dir())
	if err != nil {
		return err
	}
	state := "installed"
	if _, missing := os.Stat(filepath.Join(dir, in.platform.executable("kube-apiserver"))); missing != nil {
		state = "available"
	}
	if state == "installed" || !s.installedOnly {
		_, err = fmt.Fprintf(out, "(%s)  %s  %s/%s\n", state, wire.DefaultVersion, runtime.GOOS, runtime.GOARCH)
	}
	return err
}

// use implements "setup-envtest use [VERSION]".
func (in installer) use(args []string, out io.Writer) error {
	o := newOptions("assets use", out)
	format := "overview"
	for _, name := range []string{"p", "print"} {
		o.StringVar(&format, name, format, "what to print: overview, path or env")
	}
	useEnv := o.Bool("use-env", false, "fail if $KUBEBUILDER_ASSETS is set")
	s, err := parseSelection(o, args)
	if err != nil {
		return err
	}
	template, ok := map[string]string{
		"path": "%s", "env": "export KUBEBUILDER_ASSETS='%s'\n",
		"overview": "Version: " + kubernetesVersion()[1:] + "\nOS/Arch: " + runtime.GOOS + "/" + runtime.GOARCH + "\nPath: %s\n",
	}[format]
	if !ok {
		return fmt.Errorf("-p: %q, want overview, path or env", format)
	}
	if *useEnv && os.Getenv("KUBEBUILDER_ASSETS") != "" {
		return errors.New("--use-env: $KUBEBUILDER_ASSETS is set, so Keelson would not be used: unset it or drop the flag")
	}
	path, err := in.install(s.dir())
	if err != nil {
		return err
	}
	fmt.Fprintf(in.notes, "keelson: envtest uses Keelson %s in %s\n", version(), path)
	if !s.served() {
		fmt.Fprintf(in.notes, "keelson: warning: Kubernetes %s was requested, but only 1.37 is served\n", s.version)
	}
	_, err = fmt.Fprintf(out, template, path)
	return err
}

// install fills a directory, or the default one, and returns its absolute path.
func (in installer) install(dir string) (string, error) {
	dir, err := absoluteDir(dir)
	if err != nil {
		return "", err
	}
	for name := range programs {
		if err := in.copySelf(filepath.Join(dir, in.platform.executable(name))); err != nil {
			return "", fmt.Errorf("%s: %w", name, err)
		}
	}
	if err := in.linkKubectl(dir); err != nil {
		fmt.Fprintf(in.notes, "keelson: tests that run kubectl will fail: %v\n", err)
	}
	return dir, nil
}

// absoluteDir returns the absolute path of a directory, or of the default one.
func absoluteDir(dir string) (string, error) {
	cache, err := os.UserCacheDir()
	if dir == "" && err != nil {
		return "", fmt.Errorf("%w; or name a directory", err)
	}
	return filepath.Abs(cmp.Or(dir, filepath.Join(cache, "keelson", "assets", version())))
}

// linkKubectl links the kubectl in $PATH into a directory that has none.
func (in installer) linkKubectl(dir string) error {
	name := in.platform.executable("kubectl")
	path := filepath.Join(dir, name)
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	found, err := exec.LookPath(name)
	if err != nil {
		return err
	}
	_ = os.Remove(path) // a dangling link, if any
	return in.platform.link(found, path)
}

// version returns Keelson's release.
func version() string {
	if info, ok := debug.ReadBuildInfo(); ok && strings.HasPrefix(info.Main.Version, "v") {
		return info.Main.Version
	}
	return "devel"
}

// copySelf replaces a file with this executable, unless they are equal.
func (in installer) copySelf(path string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	data, err := os.ReadFile(self)
	if err != nil {
		return err
	}
	if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, data) {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return in.platform.replace(path, data)
}
