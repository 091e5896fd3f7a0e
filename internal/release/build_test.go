package release

import (
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDescribe(t *testing.T) {
	const pseudoVersion = "v0.0.0-20260102030405-87f42ab01234"
	platform := runtime.GOOS + "/" + runtime.GOARCH
	require.Equal(t, Build{
		Module: "example.com/app", Version: "v9.0.0", Revision: "0123456789abcdef0123", Modified: true,
		Keelson: pseudoVersion, Release: "87f42ab01234", Go: runtime.Version(), Platform: platform,
	}, describe(&debug.BuildInfo{
		Main:     debug.Module{Path: "example.com/app", Version: "v9.0.0"},
		Deps:     []*debug.Module{{Path: "example.com/other", Version: "v1.0.0"}, {Path: module, Version: pseudoVersion}},
		Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef0123"}, {Key: "vcs.modified", Value: "true"}},
	}))
	want := Build{Version: Unknown, Keelson: Unknown, Release: Unknown, Go: runtime.Version(), Platform: platform}
	require.Equal(t, want, describe(&debug.BuildInfo{}))
}
