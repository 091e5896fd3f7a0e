package dashboard

import (
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestAssess(t *testing.T) {
	type cells = map[string]string
	for _, c := range []struct {
		cells      cells
		conditions []condition
		want       health
	}{
		{cells{"Status": "Running", "Ready": "1/1"}, nil, health{good, "Running", ""}},
		{cells{"Status": "Running", "Ready": "1/2"}, nil, health{warning, "1/2 ready", ""}},
		{cells{"Status": "Completed", "Ready": "0/1"}, nil, health{good, "Completed", ""}},
		{cells{"Status": "Init:ErrImagePull", "Ready": "0/1"}, nil, health{bad, "Init:ErrImagePull", ""}},
		{cells{"Status": "Init:0/2", "Ready": "0/1"}, nil, health{warning, "Init:0/2", ""}},
		{cells{"Status": "Ready,SchedulingDisabled"}, nil, health{good, "Ready,SchedulingDisabled", ""}},
		{cells{"Status": "NotReady"}, []condition{{Type: "Ready", Status: "False", Message: "m"}}, health{bad, "NotReady", "m"}},
		{cells{"Status": "Ready"}, []condition{{Type: "DiskPressure", Status: "True"}}, health{bad, "DiskPressure=True", ""}},
		{cells{"Desired": "3", "Ready": "2"}, nil, health{warning, "2/3 ready", ""}},
		{cells{"Ready": "0/0"}, nil, health{good, "Ready", ""}},
		{cells{"Healthy": "false", "Problem": "m"}, nil, health{bad, "NotReady", "m"}},
		{cells{"State": "Transferring"}, nil, health{neutral, "Transferring", ""}},
		{cells{"Ready": "2/2"}, []condition{{Type: "Ready", Status: "False", Reason: "WaitingForBusyUnits"}}, health{good, "Ready", ""}},
		{cells{"Ready": "1/2"}, []condition{{Type: "Ready", Status: "False", Reason: "UnitsFailing"}}, health{bad, "UnitsFailing", ""}},
		{cells{"Ready": "2/2"}, []condition{{Type: "Ready", Status: "False", Reason: "WaitingForDrain"}}, health{good, "Ready", ""}},
		{nil, nil, health{}},
	} {
		require.Equal(t, c.want, assess(func(column string) string { return c.cells[column] }, c.conditions), "%v", c.cells)
	}
}

func TestSortOrder(t *testing.T) {
	for _, want := range [][]string{
		{"", "node-2", "node-10"}, {"-5", "0.5", "9", "10"}, {"59s", "2m5s", "3h", "2d1h"}, {"900Mi", "2Gi", "1Ti"},
		{"0", "2 (5m ago)", "3", "11 (1s ago)"}, {"0/1", "2/3", "10/10"}, {"10.0.0.9", "10.0.0.10"},
	} {
		tab := &table{columns: []metav1.TableColumnDefinition{{Name: "Value"}}}
		for i := range want {
			tab.rows = append(tab.rows, &row{cells: []string{want[len(want)-1-i]}})
		}
		require.NoError(t, tab.sort(tab.rows, "Value"))
		for i, r := range tab.rows {
			require.Equal(t, want[i], r.cells[0], "%q", want)
		}
	}
}
