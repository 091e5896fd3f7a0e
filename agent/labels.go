package agent

import (
	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// warnOfIgnoredLabels reports the labels of Config.Object that the stored object lacks. An agent may not change its labels.
func (a *Agent) warnOfIgnoredLabels(stored kind.Instance) {
	ignored := labels.Set{}
	for key, value := range a.cfg.Object.GetLabels() {
		if current, ok := stored.GetLabels()[key]; !ok || current != value {
			ignored[key] = value
		}
	}
	if len(ignored) > 0 {
		a.cfg.Logger.Warn("the agent's labels differ from its object's, and apply only to the first registration: "+
			"change the object's with kubectl label", zap.String("ignored", ignored.String()))
	}
}
