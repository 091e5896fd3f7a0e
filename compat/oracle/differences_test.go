package oracle

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMeantReach(t *testing.T) {
	const taint = `{"effect":"NoSchedule","key":"node.kubernetes.io/not-ready"}`
	const groups = `{"name":"metrics.k8s.io","versions":[{"version":"v1beta1"}]}`
	for _, c := range []struct {
		request, at, want, got string
		wantStatus, gotStatus  int
		meant                  bool
	}{
		{"node", ".body.spec.taints", `[{"key":"a"},` + taint + `]`, `[{"key":"a"}]`, 201, 201, true},
		{"node", ".body.spec.taints", `[{"key":"a"},` + taint + `]`, `[]`, 201, 201, false},
		{"discovery apis", ".body.groups", `[{"name":"apps"}]`, `[{"name":"apps"},` + groups + `]`, 200, 200, true},
		{"discovery apis", ".body.groups", `[{"name":"apps"},{"name":"batch"}]`, `[{"name":"apps"},` + groups + `]`, 200, 200, false},
		{"access policy clusterroles", ".body.items[0].rules", "", `[{}]`, 200, 200, true},
		{"access policy clusterroles", ".body.items[5].rules", `[]`, `[{}]`, 200, 200, false},
		{"pod", ".body.spec.serviceAccountName", "", `"default"`, 201, 201, true},
		{"pod", ".body.spec.serviceAccountName", `"mine"`, `"default"`, 201, 201, false},
		{"wire list version with zeros", ".status", "200", "400", 200, 400, true},
		{"wire list version with zeros", ".status", "200", "500", 200, 500, false},
		{"whoami", ".body.status.userInfo.username", "", `"keelson-admin"`, 403, 201, false},
	} {
		d := difference{c.request, c.at, parse([]byte(c.want)), parse([]byte(c.got))}
		require.Equal(t, c.meant, meant(d, Answer{Status: c.wantStatus}, Answer{Status: c.gotStatus}) >= 0, "%s", d)
	}
}

func TestMeantVariationReach(t *testing.T) {
	const tainted = `.body.spec.taints: [{"effect":"NoSchedule","key":"node.kubernetes.io/not-ready"}]`
	const group = `.body.spec.schedulingGroup: {}`
	const labels = `metadata.labels: Invalid value: "a": must be no more than 63 bytes`
	for _, c := range []struct {
		name, want, got string
		meant           bool
	}{
		{"node: spec-", tainted, ".body.spec.taints: nothing", true},
		{"node: spec-", ".body.spec.podCIDR: nothing\n" + tainted, ".body.spec.taints: nothing", false},
		{"node: spec.taints[0].key=A_ b", "422 Invalid\nspec.taints[0].key: Invalid value", "", false},
		{"node: spec.podCIDR=x", "422 Invalid\nspec.podCIDRs[0]: Invalid value", `.body.spec.podCIDR: "x"`, false},
		{"pod: spec.schedulingGroup={}", "", group, true},
		{"pod: spec.schedulingGroup={}", "", group + "\n.body.spec.priority: 1", false},
		{"pod: spec.schedulingGroup={}", "422 Invalid", group, false},
		{"job: metadata.name=a", "422 Invalid\nmetadata.name: Too long", "422 Invalid\nmetadata.name: Too long\n" + labels, true},
		{"job: metadata.name=a", "422 Invalid\nmetadata.name: Too long", "422 Invalid\n" + labels, false},
		{"binding to update: target.name-", "500 <nil>\ntarget.name: Required", "422 Invalid\ntarget.name: Required", true},
		{"binding to update: target.name-", "500 <nil>\ntarget.name: Required", "422 Invalid\ntarget.kind: Required", false},
	} {
		require.Equal(t, c.meant, meantVariation(c.name, c.want, c.got) >= 0, "%s: %q, %q", c.name, c.want, c.got)
	}
}
