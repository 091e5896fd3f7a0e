package release

import (
	"cmp"
	"runtime"
	"runtime/debug"
)

// Build describes the running binary. The command version prints it, so the JSON names are an API.
type Build struct {
	Module   string `json:"module"`   // the path of the main module
	Version  string `json:"version"`  // of the main module, or Unknown
	Revision string `json:"revision"` // the main module's commit; empty if it was not recorded
	Modified bool   `json:"modified"` // the checkout had uncommitted changes
	Keelson  string `json:"keelson"`  // the version of Keelson's module, or Unknown
	Release  string `json:"release"`  // see Name
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// Describe returns the build of the running binary.
func Describe() Build {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	return describe(info)
}

func describe(info *debug.BuildInfo) Build {
	b := Build{
		Module:   info.Main.Path,
		Version:  cmp.Or(versionOf(&info.Main), Unknown),
		Keelson:  cmp.Or(keelsonVersion(info), Unknown),
		Release:  nameOf(info),
		Go:       runtime.Version(),
		Platform: runtime.GOOS + "/" + runtime.GOARCH,
	}
	b.Revision, b.Modified = revisionOf(info)
	return b
}
