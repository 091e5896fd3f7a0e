package extender

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// The messages of the protocol, with the field names that kube-scheduler uses.

// question is a request about nodes: whole objects, or only names for extenders with a node cache.
type question struct {
	Pod       *corev1.Pod
	Nodes     *corev1.NodeList
	NodeNames *[]string
}

type filtered struct {
	Nodes                      *corev1.NodeList
	NodeNames                  *[]string
	FailedNodes                map[string]string
	FailedAndUnresolvableNodes map[string]string
	Error                      string
}

type priority struct {
	Host  string
	Score int64 // 0 to maxPriority
}

const maxPriority = 10

type binding struct {
	PodName, PodNamespace string
	PodUID                types.UID
	Node                  string
}

type bound struct{ Error string }

type preemption struct {
	Pod                   *corev1.Pod
	NodeNameToVictims     map[string]*victims     `json:",omitempty"`
	NodeNameToMetaVictims map[string]*metaVictims `json:",omitempty"`
}

type preempted struct{ NodeNameToMetaVictims map[string]*metaVictims }

type victims struct {
	Pods             []*corev1.Pod
	NumPDBViolations int64
}

type metaVictims struct {
	Pods             []*metaPod
	NumPDBViolations int64
}

type metaPod struct{ UID string }
