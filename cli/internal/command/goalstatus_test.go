package command

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func TestGoalsOfUnitsAndSets(t *testing.T) {
	const (
		ready   = `"phase":"Running","ready":true,"agent":"a","fence":7,"startedGeneration":`
		serving = `"observedGeneration":2,"revision":2,"readyReplicas":3,"conditions":[{"type":"Available","status":"True"}`
		stalled = `,{"type":"Stalled","status":"True","reason":"ProgressDeadlineExceeded"}],"progress":{}`
		isReady = "condition=Ready jsonpath={.status.ready}=true jsonpath={..ready} jsonpath=status.phase=Running"
		serves  = `condition=Available jsonpath={.status.readyReplicas}=3 jsonpath={.status.conditions[?(@.type=="Available")].status}=True`
		isDone  = "condition=complete condition=Succeeded jsonpath={.status.phase}=Succeeded"
		array   = `"completions":2`
	)
	unit, own := unitInterpreter{}.interpret, unitInterpreter{ownConditions: true}.interpret
	for _, c := range []struct {
		interpret                 interpreter
		spec, status, goals, want string
	}{
		{unit, "", ready + `2`, isReady, "met"},
		{unit, "", ready + `2`, isDone + " condition=Ended condition=Ready=false", "waits"},
		{unit, "", ready + `2`, "condition=Done", "missed"},
		{own, "", ready + `2`, "condition=Done condition=Ready", "waits"},
		{unit, "", ready + `1`, isReady, "waits"},
		{unit, "", ready + `1`, "jsonpath={.metadata.generation}=2", "met"},
		{unit, "", ready + `1,"keelson":{"followedGeneration":2}`, isReady, "met"},
		{unit, "", ready + `2,"starts":3`, isReady, "waits"}, // for its restart
		{unit, "", ready + `2,"agentLost":true`, isReady, "waits"},
		{unit, "", ready + `2,"agentLost":true`, "condition=Ready=false jsonpath={.status.agentLost}=true", "met"},
		{unit, "", `"phase":"Stopping","ready":true`, isReady, "waits"},
		{unit, "", `"phase":"Succeeded","startedGeneration":2`, isDone + " condition=Ended", "met"},
		{unit, "", `"phase":"Succeeded","startedGeneration":2`, isReady + " condition=Failed jsonpath={.status.exitCode}", "missed"},
		{unit, "", `"phase":"Succeeded","startedGeneration":2`, "jsonpath={.status.result} jsonpath={.status.upload.phase}=Done", "waits"},
		{unit, "", `"phase":"Succeeded","startedGeneration":1`, "jsonpath={.status.result}", "missed"},
		{own, "", `"phase":"Failed","startedGeneration":2`, "condition=Archived jsonpath={.status.conditions}", "waits"},
		{own, "", `"phase":"Failed","startedGeneration":2`, "jsonpath={.status.phase}=Succeeded", "missed"},
		{unit, "", `"phase":"Succeeded","startedGeneration":2`, "jsonpath={.metadata.labels.seen} delete", "waits"},
		{unit, "", `"phase":"Succeeded","startedGeneration":1`, isDone, "missed"},
		{unit, "", `"phase":"Canceled","startedGeneration":1`, "condition=Canceled condition=Ended", "met"},

		{interpretSet, "", serving + `]`, serves, "met"},
		{interpretSet, "", serving + `]`, "condition=Complete", "missed"},
		{interpretSet, "", serving + `],"observedGeneration":1`, serves, "waits"},
		{interpretSet, "", serving + `],"progress":{}`, serves, "waits"},
		{interpretSet, "", serving + stalled, serves, "missed"},
		{interpretSet, "", serving + stalled, "condition=Stalled", "met"},
		{interpretSet, array, serving + `]`, "condition=Complete", "waits"},
		{interpretSet, array, serving + `,{"type":"Failed","status":"True"}]`, "condition=Complete", "missed"},
		{interpretSet, array, serving + `,{"type":"Complete","status":"True"}]`, "condition=Failed", "missed"},
	} {
		const format = `{"kind":"Thing","metadata":{"generation":2,"annotations":{%q:"7.3"}},"spec":{%s},"status":{%s}}`
		obj := &object{}
		require.NoError(t, obj.UnmarshalJSON(fmt.Appendf(nil, format, agentapi.RestartAnnotation, c.spec, c.status)))
		for text := range strings.FieldsSeq(c.goals) {
			g, err := parseGoal([]string{text})
			require.NoError(t, err)
			g.interpret = c.interpret
			got := "waits"
			if g.missedBy(obj) != nil {
				got = "missed"
			} else if g.unmet(&target{last: obj}) == "" {
				got = "met"
			}
			assert.Equal(t, c.want, got, "%s for %s", text, c.status)
		}
	}
}
