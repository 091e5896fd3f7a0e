package layers_test

import (
	"path"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestAProgramWithoutPodsImportsNoKubelet follows the imports of the packages for custom orchestrators, on all operating systems.
func TestAProgramWithoutPodsImportsNoKubelet(t *testing.T) {
	direct := map[string][]string{}
	for _, imp := range imports(t, "../../..") {
		if !imp.test {
			pkg := path.Join(module, imp.pkg)
			direct[pkg] = append(direct[pkg], imp.path)
		}
	}
	banned := []string{"google.golang.org/grpc", "k8s.io/cri-api", "k8s.io/client-go"}
	for _, pkg := range []string{"kubelet", "proxy", "runtime", "store/etcdapi", "apiserver/crd", "apiserver/aggregation", "controller/deployment"} {
		banned = append(banned, path.Join(module, pkg))
	}
	seen := map[string]bool{}
	var visit func(pkg, chain string)
	visit = func(pkg, chain string) {
		if seen[pkg] {
			return
		}
		seen[pkg] = true
		for _, b := range banned {
			require.False(t, under(pkg, b), "%s: programs without pods must not link it", chain)
		}
		for _, next := range direct[pkg] {
			visit(next, chain+" -> "+next)
		}
	}
	for _, pkg := range []string{"controlplane", "agent", "examples/vms"} {
		visit(path.Join(module, pkg), pkg)
	}
	require.Contains(t, seen, "github.com/hashicorp/raft", "the walk must reach indirect imports")
}
