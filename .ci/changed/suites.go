package main

import (
	"slices"
	"strings"
)

// These two suites belong to files of a type, wherever they are.
const (
	layers = "internal/tests/layers" // Go files
	manual = "internal/tests/manual" // Markdown files
)

// suites lists, for each package with black-box tests of other packages, the packages that it tests. A name that ends in "/..." includes
// the packages below it. A package that has neither tests nor a suite is tested by its importers.
var suites = map[string][]string{
	"internal/tests/sets": {
		"internal/unit/unitset", "internal/unit/matching", "internal/unit/evidence", "internal/workload/placement", "internal/unit/restart",
		"internal/unit/agents/...",
	},
	"internal/tests/outages": {
		"gateway", "internal/plane/problems", "internal/unit/gatewayapi", "internal/unit/gateways", "internal/conn/tunnel",
	},
	"internal/tests/controllers": {
		"controller", "controller/accounttoken", "controller/bootstraptoken", "controller/certificate", "controller/clusterinfo",
		"controller/clusterroleaggregation", "controller/cron", "controller/devicetaint", "controller/disruption",
		"controller/ephemeralvolume", "controller/fixture", "controller/localvolume", "controller/resourceclaim",
		"controller/resourcequota", "controller/servicerange", "controller/storagemigration", "controller/trustbundle",
		"controller/volumeprotection", "controller/internal/podset", "internal/kubernetes/dra",
	},
	"internal/tests/volumes": {
		"controller/volumeattachment", "controller/volumebinding", "controller/volumedriver", "kubelet/csi/...", "kubelet/volume",
		"internal/kubernetes/persistent", "internal/node/volumemount",
	},
	"internal/tests/e2e":        {".", "internal/plane", "internal/plane/systemobjects", "internal/node/nodebootstrap"},
	"internal/tests/bugcorpus":  {"controller/controllertest/internal/explore", "controller/controllertest/internal/vary"},
	"agent":                     {"agent/internal/...", "internal/unit/agentapi", "internal/unit/agents/...", "internal/unit/datacopy"},
	"apiserver":                 {"apiserver/internal/...", "apiserver/builtin"},
	"cli":                       {"cli/internal/..."},
	"container":                 {"container/internal/..."},
	"controller/controllertest": {"controller/controllertest/internal/..."},
	"controlplane":              {"internal/plane", "internal/plane/backup", "internal/plane/membership", "internal/assembly"},
	"gateway":                   {"internal/unit/gateways", "internal/unit/evidence"},
	"kubelet":                   {"kubelet/internal/...", "kubelet/probe", "kubelet/volume", "internal/node/volumemount"},
	"scheduler":                 {"scheduler/internal/...", "scheduler/plugins"},
	"store":                     {"store/internal/..."},
}

func suitesOf(pkg string) []string {
	var found []string
	for suite, patterns := range suites {
		if slices.ContainsFunc(patterns, func(pattern string) bool { return matches(pattern, pkg) }) {
			found = append(found, suite)
		}
	}
	return found
}

func matches(pattern, pkg string) bool {
	base, recursive := strings.CutSuffix(pattern, "/...")
	return pkg == base || (recursive && strings.HasPrefix(pkg, base+"/"))
}
