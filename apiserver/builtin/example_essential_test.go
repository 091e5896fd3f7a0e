package builtin_test

import (
	"fmt"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// These are the kinds of a server that has quotas, and no pods.
func ExampleResourceQuota() {
	kinds := append(builtin.Essential(), builtin.ResourceQuota())
	fmt.Println("quotas:", slices.ContainsFunc(kinds, kind.ResourceQuota.Kind().Is))
	fmt.Println("pods:", slices.ContainsFunc(kinds, kind.Pod.Kind().Is))
	// Output:
	// quotas: true
	// pods: false
}
