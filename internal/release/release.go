package release

import (
	"runtime/debug"
	"strings"
)

const module = "github.com/keelson-dev/keelson"

// Unknown is the name of a build without version control information, such as a test binary.
const Unknown = "devel"

// Name returns Keelson's tag, such as v0.3.0, or else the first 12 digits of its commit. If Keelson was built from a local directory,
// the commit is the main module's. The name is valid as build metadata of a semantic version.
func Name() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return Unknown
	}
	return nameOf(info)
}

func nameOf(info *debug.BuildInfo) string {
	if version := keelsonVersion(info); version != "" {
		return shorten(version)
	}
	commit, modified := revisionOf(info)
	if commit == "" {
		return Unknown
	}
	commit = commit[:min(len(commit), commitDigits)]
	if modified {
		return commit + ".dirty"
	}
	return commit
}

func keelsonVersion(info *debug.BuildInfo) string {
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if m.Path == module && versionOf(m) != "" {
			return versionOf(m)
		}
	}
	return ""
}

// versionOf returns "" for a module that was built from a directory without a version.
func versionOf(m *debug.Module) string {
	if m.Replace != nil {
		m = m.Replace
	}
	if !strings.HasPrefix(m.Version, "v") {
		return ""
	}
	return m.Version
}

func revisionOf(info *debug.BuildInfo) (commit string, modified bool) {
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			commit = s.Value
		case "vcs.modified":
			modified = s.Value == "true"
		}
	}
	return commit, modified
}

const commitDigits = 12

// shorten reduces a pseudo-version, which ends in a time stamp and a commit, to the commit.
func shorten(version string) string {
	version, build, modified := strings.Cut(version, "+")
	if i := strings.LastIndex(version, "-"); strings.Count(version, "-") >= 2 && len(version)-i-1 == commitDigits {
		version = version[i+1:]
	}
	if modified {
		version += "." + build
	}
	return version
}

// Metadata returns the build metadata for a Kubernetes version, without the plus sign.
func Metadata() string {
	if name := Name(); name != Unknown {
		return "keelson." + name
	}
	return "keelson"
}
