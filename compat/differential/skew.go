package main

import (
	"context"
	"fmt"
	"regexp"

	"k8s.io/apimachinery/pkg/version"

	"github.com/keelson-dev/keelson/compat/oracle"
	"github.com/keelson-dev/keelson/internal/kubernetes/featuregates"
)

// olderRelease is the release of the reference that laterChanges apply to.
const olderRelease = "1.34"

// excuse is the reason for some differences. The patterns match the whole resource and the start of the signature.
type excuse struct{ reason, resource, signature string }

// laterChanges lists the changes in Kubernetes since olderRelease. Each names the fields or messages that changed, so that any other
// difference in the same response is still reported.
var laterChanges = []excuse{
	{"Errors in owner references have an index, and a missing field is Required.", ".*",
		`cause (extra|missing): (ownerReferences\.\w+: .*(must not be empty|must be <group>)|metadata\.ownerReferences: .*is disallowed)`},
	{"Lengths are reported in bytes.", ".*", `cause text: \S+ Invalid value: (\w+ part )?must be no more than _ characters$`},
	{"Pod-level resources are defaulted after their owners are tracked.", "v1/pods", `owner missing: (requests|limits)\.`},
	{"The immutable part of a suspended Job is template.spec.", "batch/v1/jobs",
		`cause (extra: template\.spec|missing: spec\.template): Invalid value: field is immutable`},
	{"An update of a Job does not check the generated labels and selector.", "batch/v1/jobs",
		`cause missing: (metadata\.labels: \w+ value: must be ['_]|spec\.selector: .*not auto-generated)`},
	{"An HPA has a generation.", "autoscaling/v./horizontalpodautoscalers(/status)?", `(extra|value of) \w+\.metadata\.generation$`},
	{"A CSINode has a status.", "storage.k8s.io/v1/csinodes", `extra \S+\.status$`},
	{"A CSIDriver has two more fields.", "storage.k8s.io/v1/csidrivers",
		`(extra \S+|owner extra: spec)\.preventPodSchedulingIfMissing$|warning extra: serviceAccountTokenInSecrets is unset`},
	{"externalIPs and PreferClose are deprecated.", "v1/services", `warning extra: (externalIPs|trafficDistribution: _) is deprecated`},
	{"The immutable fields of a StorageClass have the usual message.", "storage.k8s.io/v1/storageclasses",
		`cause (extra: \w+: Invalid value: field is immutable|missing: \w+: Forbidden: updates to \w+ are forbidden)`},
	{"A changed providerID has the usual message.", "v1/nodes(/status)?",
		`cause (extra|missing): spec\.providerID: .*(once set|may not change)`},
	{"A duplicate request or device is reported at its item.", "resource.k8s.io/.*",
		`cause (extra: (devices\.requests|spec\.devices)|missing: (requests|devices)\.name): Duplicate value`},
	{"Shared counters have ResourceSlices of their own.", "resource.k8s.io/v1/resourceslices",
		"(cause|status) .*(must reference a counterSet defined|only one of `sharedCounters` or `devices`)"},
	{"A duplicate subrequest is reported at its item.", "resource.k8s.io/.*",
		`cause (extra: requests\.firstAvailable|missing: firstAvailable\.name): Duplicate value`},
	{"Each immutable field of a StatefulSet is reported by itself.", "apps/v1/statefulsets",
		`cause (extra: spec\.\w+: Invalid value: field is immutable|missing: spec: Forbidden: updates to statefulset spec)`},
	{"A changed roleRef has the usual message.", "rbac.authorization.k8s.io/.*", `cause text: roleRef: .*cannot change roleRef$`},
	{"Pod-level resources can be resized.", "v1/pods/resize",
		`(cause missing|status 200, not 422): .*pod-level resources cannot be resized`},
	{"The formats of numbers in a CRD are checked too.", "apiextensions.k8s.io/.*", `warning extra: unrecognized format`},
	{"The table of CRDs has more columns.", "apiextensions.k8s.io/.*", `value of \S+ in the table of Name, Created At$`},
}

// laterChange returns the reason for a symptom that only the release of the reference causes, or "".
func laterChange(release string, s symptom) string {
	if change := reasonFor(laterChanges, s); change != "" && release == olderRelease {
		return fmt.Sprintf("Changed after %s: %s", olderRelease, change)
	}
	return ""
}

func reasonFor(excuses []excuse, s symptom) string {
	for _, e := range excuses {
		if regexp.MustCompile("^(?:"+e.resource+")$").MatchString(s.resource) &&
			regexp.MustCompile("^(?:"+e.signature+")").MatchString(s.signature) {
			return e.reason
		}
	}
	return ""
}

// releaseOf returns the major and minor version of a server.
func releaseOf(ctx context.Context, s oracle.Server) (string, error) {
	var info version.Info
	err := get(ctx, s, "/version", &info)
	return info.Major + "." + info.Minor, err
}

// gateFlags returns the flags that enable the feature gates that are on by default in Keelson's release, but off in the reference's help.
func gateFlags(help string) []string {
	var flags []string
	for _, g := range featuregates.All() {
		if g.Name == "MutatingAdmissionPolicy" {
			continue // 1.34 would never be ready: it waits for a beta API that is not served
		}
		off := regexp.MustCompile(`\b` + g.Name + `=true\|false \((ALPHA|BETA) - default=false\)`)
		if g.Default && off.MatchString(help) {
			flags = append(flags, "--feature-gates="+g.Name+"=true")
		}
	}
	return flags
}
