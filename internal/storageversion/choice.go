package storageversion

import (
	"cmp"
	"fmt"
	"path"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// State is what a member knows about one kind. All versions are apiVersions.
type State struct {
	Declared string
	Writable []string // the other versions that this member can convert to
	Stored   []string // the versions in which there are objects
	Others   []Member
}

// Choose returns the version in which to store an object. Unless that is the declared one, it names a member that is the reason.
func (s State) Choose() (version, member string) {
	at := slices.IndexFunc(s.Others, func(m Member) bool { return !slices.Contains(m.Versions, s.Declared) })
	if at < 0 || slices.Contains(s.Stored, s.Declared) {
		return s.Declared, ""
	}
	behind := s.Others[at]
	if len(s.Stored) > 0 {
		return slices.MaxFunc(s.Stored, compareAge), behind.Name
	}

	// There are no objects, so only the members can tell.
	common := slices.DeleteFunc(slices.Clone(s.Writable), func(version string) bool {
		return slices.ContainsFunc(s.Others, func(m Member) bool { return !m.silent() && !slices.Contains(m.Versions, version) })
	})
	switch {
	case len(common) == 0: // the binaries share no version, which the other member reports when it sees the object
		return s.Declared, ""
	case !slices.ContainsFunc(s.Others, Member.silent) && slices.Contains(common, behind.Versions[0]):
		return behind.Versions[0], behind.Name
	}
	// Releases add new versions and drop old ones, so an earlier release that has the kind has the oldest version that is left.
	return slices.MinFunc(common, compareAge), behind.Name
}

// Awaited names a member that a migration must wait for, or returns "". Such a member may not read the declared version, or would
// store objects in another one again.
func (s State) Awaited() string {
	for _, m := range s.Others {
		agrees := slices.Contains(s.Stored, s.Declared)
		if !m.silent() {
			agrees = m.Versions[0] == s.Declared
		}
		if !agrees {
			return m.Name
		}
	}
	return ""
}

// compareAge orders apiVersions as they are released: v1alpha1, v1beta1, v1, v2alpha1, v2.
func compareAge(a, b string) int {
	a, b = path.Base(a), path.Base(b)
	return cmp.Or(cmp.Compare(major(a), major(b)), kind.CompareVersions(b, a))
}

func major(version string) (n int) {
	_, _ = fmt.Sscanf(version, "v%d", &n) // 0 if it has no number
	return n
}
