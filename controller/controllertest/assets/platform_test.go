package main

import (
	"bytes"
	"flag"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCommandName(t *testing.T) {
	for _, tt := range []struct {
		on         platform
		arg0, want string
	}{
		{windows, `C:\Users\a\bin\etcd`, "etcd"}, // as envtest starts it
		{windows, `C:\Users\a\bin\Kube-APIServer.EXE`, "kube-apiserver"},
		{windows, `C:/bin/etcd.exe`, "etcd"},
		{"darwin", "/Users/a/Library/Caches/keelson/etcd", "etcd"},
		{linux, `/bin/not\etcd`, `not\etcd`},
	} {
		require.Equal(t, tt.want, tt.on.command(tt.arg0), "%+v", tt)
	}
}

func TestReportReachesStandardError(t *testing.T) {
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer null.Close()
	for _, p := range []platform{linux, "darwin", windows} {
		if host == windows && p != windows {
			continue // os.SameFile is not that of Unix here
		}
		r, w, err := os.Pipe()
		require.NoError(t, err)
		require.True(t, p.discards(null), p)
		require.False(t, p.discards(w), p)
		p.report(w, "it failed\n")
		require.NoError(t, w.Close())
		got, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, r.Close())
		require.Equal(t, "it failed\n", string(got), p)
	}
	device, err := null.Stat()
	require.NoError(t, err)
	require.False(t, windows.isNullDevice(device, true), "a console is a character device without an identity, like NUL")
}

func TestInstallOnWindows(t *testing.T) {
	tools, dir := t.TempDir(), t.TempDir()
	t.Setenv("PATH", tools)
	require.NoError(t, os.WriteFile(filepath.Join(tools, "kubectl.exe"), []byte("kubectl"), 0o755))
	for _, name := range []string{"etcd.exe", "etcd.exe.old-A"} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte("an earlier release"), 0o755))
	}
	in := installer{notes: io.Discard, platform: windows}
	require.NoError(t, in.run(t.Context(), []string{"-p", dir}, io.Discard))
	for _, name := range []string{"setup-envtest", "setup-envtest.exe"} {
		require.NoError(t, in.run(t.Context(), []string{"-o", filepath.Join(dir, name)}, io.Discard))
	}
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	sizes := map[string]int64{}
	for _, e := range entries {
		info, err := e.Info()
		require.NoError(t, err)
		require.True(t, info.Mode().IsRegular(), e.Name())
		sizes[e.Name()] = info.Size()
	}
	self := sizes["setup-envtest.exe"]
	require.Equal(t, map[string]int64{"etcd.exe": self, "kube-apiserver.exe": self, "setup-envtest.exe": self, "kubectl.exe": 7}, sizes)
}

func TestListAndVersion(t *testing.T) {
	root := t.TempDir()
	in := installer{notes: io.Discard, platform: host}
	list := func(args ...string) string {
		var out bytes.Buffer
		require.NoError(t, in.run(t.Context(), append([]string{"--bin-dir", root, "list"}, args...), &out))
		return out.String()
	}
	line := `\)  v1\.37\.\d+  ` + runtime.GOOS + "/" + runtime.GOARCH + "\n$"
	require.Regexp(t, `^\(available`+line, list())
	require.Empty(t, list("-i"))
	require.NoError(t, in.run(t.Context(), []string{"use", "--bin-dir", root}, io.Discard))
	require.Regexp(t, `^\(installed`+line, list("1.37.x", "--installed-only"))
	require.Empty(t, list("1.34"))

	var out bytes.Buffer
	require.ErrorIs(t, in.run(t.Context(), []string{"version"}, &out), flag.ErrHelp)
	require.Equal(t, "setup-envtest version: Keelson devel\n", out.String())
	require.ErrorContains(t, in.run(t.Context(), []string{"sideload", "1.37.0"}, io.Discard), "want use, list or version")

	command, _ := cutCommand([]string{"-p", "list"})
	require.Empty(t, command, "it is a directory")
}
