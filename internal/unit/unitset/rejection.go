package unitset

import (
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/internal/agentapi"
)

const rejectionPrefix = "; the API has rejected a write: "

// explainStall adds the error of the set's writes, such as an exceeded quota, to the messages of a rollout that has exceeded its deadline.
// Such a rollout attempts no further write, and so loses the condition ReplicaFailure. A rollback keeps writing.
func (p *plan) explainStall() {
	if reasonOf(&p.status) != agentapi.DeadlineExceeded {
		return
	}
	var rejection string
	if c := meta.FindStatusCondition(p.set.Status.Conditions, agentapi.Progressing); p.exceeded() && p.verdict != worse {
		_, rejection, _ = strings.Cut(c.Message, rejectionPrefix)
	}
	if c := meta.FindStatusCondition(p.status.Conditions, agentapi.ReplicaFailure); c != nil && c.Reason == "FailedWrite" {
		rejection = c.Message
	}
	if rejection == "" {
		return
	}
	for _, name := range []string{agentapi.Progressing, agentapi.Updated} {
		c := meta.FindStatusCondition(p.status.Conditions, name)
		p.setCondition(name, c.Status, c.Reason, c.Message+rejectionPrefix+rejection)
	}
}
