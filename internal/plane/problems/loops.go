package problems

import (
	"fmt"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// recoveryTime spans two whole rounds. When a quorum returns, every informer has been failing, and needs a moment to try again.
const recoveryTime = 8 * time.Second

// judgeTroubles judges the loops of a member. Most need no patience, since a controller.Trouble has lasted.
func judgeTroubles(troubles []controller.Trouble, member string) (all []finding) {
	for _, t := range troubles {
		f := judgeInformer(&t)
		if t.Controller != "" {
			f = judgeReconcile(&t)
		}
		if f.Cause == InformerFailing && !t.Hung {
			f.patience = recoveryTime
		} else {
			f.Since = t.Since
		}
		if f.Cause == ReconcileHung && member != "" {
			f.Remedy = strings.Replace(f.Remedy, "runs the controllers", "runs the controllers, "+member, 1)
		}
		all = append(all, f)
	}
	return all
}

func judgeInformer(t *controller.Trouble) finding {
	why := fmt.Sprint(t.Err)
	if t.Hung {
		why = "its request has no response"
	}
	message := fmt.Sprintf("an informer cannot follow the %s, so its controllers miss changes: %s", t.Kind, why)
	return found(InformerFailing, cluster, message).about(fmt.Sprint(t.Kind))
}

func judgeReconcile(t *controller.Trouble) finding {
	object, what, name := cluster, "the key "+t.Key.String(), t.Key.String()
	if t.Kind != nil {
		object, what = ObjectOf(t.Kind, t.Key.Namespace, t.Key.Name), "it"
		name = describe(object)
	}
	subject := t.Controller + " " + name
	if t.Hung {
		message := fmt.Sprintf("the controller %s has been reconciling %s since %s, and its other objects may have to wait",
			t.Controller, what, timestamp(t.Running))
		return found(ReconcileHung, object, message).about(subject).listed("the controller "+t.Controller+" hangs on", name)
	}
	why := fmt.Sprint(t.Err)
	if t.Kind != nil && t.Kind.Is(kind.Secret.Kind()) { // the error could quote a value
		why = "the server's log has the error"
	}
	if t.Terminal {
		why += ", which is not retried"
	}
	message := fmt.Sprintf("the controller %s fails to reconcile %s: %s", t.Controller, what, why)
	entry := fmt.Sprintf("%s (%s)", name, why)
	return found(ReconcileFailing, object, message).about(subject).listed("the controller "+t.Controller+" fails to reconcile", entry)
}
