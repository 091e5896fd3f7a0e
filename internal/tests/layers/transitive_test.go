package layers_test

import (
	"path"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestWhatProgramsLink follows the imports of the light packages through this module, on all operating systems.
func TestWhatProgramsLink(t *testing.T) {
	direct := importGraph(t)
	pods := append(ours("kubelet", "proxy", "runtime", "store/etcdapi", "apiserver/aggregation", "controller/deployment"),
		"google.golang.org/grpc", "k8s.io/cri-api", "k8s.io/client-go")
	database := append(ours("store"),
		"github.com/hashicorp/raft", "github.com/hashicorp/raft-boltdb", "go.etcd.io/bbolt", "github.com/boltdb/bolt")
	server := append(ours("controlplane", "internal/plane", "scheduler", "dashboard", "apiserver/expr"), "github.com/google/cel-go")
	for pkg, banned := range map[string][]string{
		"controlplane":  append(ours("apiserver/admission/webhook", "apiserver/admission/policy"), pods...),
		"cli":           pods,
		"app":           slices.Concat(pods, database, server, ours("gateway")),
		"cli/agentcli":  slices.Concat(pods, database, server, ours("gateway")),
		"gateway":       slices.Concat(pods, database, server),
		"examples/jobs": pods,
		"examples/vms":  pods,
		"reconcile":     append([]string{"k8s.io", "sigs.k8s.io"}, database...),
		"agent":         slices.Concat(pods, database),
		"container":     append(ours("apiserver/builtin", "proxy"), database...),
		"controller":    slices.Concat(pods, database),
		"scheduler":     slices.Concat(pods, database),

		"controller/controllertest": append(ours("kubelet", "runtime"),
			"google.golang.org/grpc", "k8s.io/cri-api", "k8s.io/kubelet", "github.com/container-storage-interface", "go.etcd.io/etcd"),
	} {
		for reached, chain := range reachable(direct, path.Join(module, pkg)) {
			if slices.ContainsFunc(banned, func(b string) bool { return under(reached, b) }) {
				t.Errorf("%s must stay light, but links %s", pkg, chain)
			}
		}
	}
	// The packages below apiserver include the client, so it cannot be banned with them.
	require.Empty(t, reachable(direct, path.Join(module, "cli/agentcli"))[path.Join(module, "apiserver")], "an agent links no API server")
	require.Contains(t, reachable(direct, path.Join(module, "controlplane")), "github.com/hashicorp/raft", "the walk must go deep")
}

// importGraph returns the imports of each package of this module, without those of tests.
func importGraph(t *testing.T) map[string][]string {
	direct := map[string][]string{}
	for _, imp := range imports(t, "../../..") {
		if !imp.test {
			pkg := path.Join(module, imp.pkg)
			direct[pkg] = append(direct[pkg], imp.path)
		}
	}
	return direct
}

func ours(packages ...string) []string {
	var paths []string
	for _, pkg := range packages {
		paths = append(paths, path.Join(module, pkg))
	}
	return paths
}

// reachable returns the packages that a package imports, directly or not, each with a shortest chain of imports.
func reachable(direct map[string][]string, from string) map[string]string {
	chains := map[string]string{from: from}
	for queue := []string{from}; len(queue) > 0; queue = queue[1:] {
		for _, next := range direct[queue[0]] {
			if chains[next] == "" {
				chains[next] = chains[queue[0]] + " -> " + next
				queue = append(queue, next)
			}
		}
	}
	return chains
}
