package explore

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/vary"
)

func TestReportsTrouble(t *testing.T) {
	for c, want := range map[condition]bool{
		{typ: "Ready", status: "True", reason: "NoErrors"}:         false,
		{typ: "Ready", status: "False", reason: "Whatever"}:        true,
		{typ: "Ready", status: "True", reason: "ResizeRejected"}:   true,
		{typ: "Degraded", status: "False", reason: "AsExpected"}:   false,
		{typ: "Stalled", status: "True"}:                           true,
		{typ: "Installed", status: "True"}:                         false,
		{typ: "FailoverReady", status: "True"}:                     false,
		{typ: "Progressing", status: "False", reason: "Done"}:      false,
		{typ: "IngressReady", status: "False", reason: "Disabled"}: false,
	} {
		require.Equal(t, want, c.reportsTrouble(), "%+v", c)
	}
}

func TestDependsOnHistory(t *testing.T) {
	for _, c := range []struct {
		path  string
		value any
		want  bool
	}{
		{"spec.paused", true, true},
		{"spec.managementState", "Unmanaged", true},
		{"spec.bootstrap.database", "a", true},
		{"spec.bootstrapServers", "a", false},
		{"spec.maintenanceWindow", "a", false},
		{"spec.backup.suspend", true, false},
		{"spec.probe.initialDelaySeconds", 1, false},
		{"spec.image", "example.com/pause:3", false},
	} {
		e := edit{Edit: &vary.Edit{Path: c.path, New: c.value}}
		require.Equal(t, c.want, e.dependsOnHistory(), c.path)
	}
}

func TestAllocationsAreReplacedAsWholeWords(t *testing.T) {
	a := allocations{"10.0.0.1": "<pod IP>", "fd00::1": "<pod IP>", "30001": "<node port>"}
	require.Equal(t, "<pod IP>:<node port>,10.0.0.12,[<pod IP>]:300010", a.replace("10.0.0.1:30001,10.0.0.12,[fd00::1]:300010"))
}

func TestClassesAndTargetsTakeTurns(t *testing.T) {
	faults := []fault{{failure, 1, 1, "a#1"}, {failure, 1, 1, "a#2"}, {failure, 2, 2, "b#1"}, {upgrade, 1, 1, ""}, {upgrade, 2, 2, ""}}
	interleave(faults)
	require.Equal(t, "[error@1:a#1 upgrade@1 error@2:b#1 upgrade@2 error@1:a#2]", fmt.Sprint(faults))
}

func TestExcerptKeepsWhatMatters(t *testing.T) {
	var lines []string
	for i := range 30 {
		lines = append(lines, fmt.Sprintf("update Widget w%d status", i))
	}
	lines[14], lines[15] = "update Pod a status", "create Secret b"
	require.Subset(t, excerpt(lines, []problem{{object: "Pod a"}}), []string{lines[0], lines[14], lines[15], lines[29], "(22 other lines)"})
}
