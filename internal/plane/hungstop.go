package plane

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/controller"
)

// hungStopInterval is how long a hung reconcile has to notice that its context is canceled.
const hungStopInterval = 5 * time.Second

// runManager runs a term's manager until ctx is canceled. Once the control plane is stopping, it gives up on a reconcile that hangs and
// ignores its context: the member would otherwise keep the leader Lease without running any controller, and never exit. The manager's
// goroutines are then left running, and can no longer write.
func runManager(ctx context.Context, stopping <-chan struct{}, m *controller.Manager) error {
	result := make(chan error, 1)
	go func() { result <- m.Run(ctx) }()
	select {
	case err := <-result:
		return err
	case <-stopping:
	}
	for {
		select {
		case err := <-result:
			return err
		case <-time.After(hungStopInterval):
		}
		troubles := m.Troubles()
		if at := slices.IndexFunc(troubles, func(t controller.Trouble) bool { return t.Hung && t.Controller != "" }); at >= 0 {
			return fmt.Errorf("stopped without the controller %s, whose reconcile of %s hangs: it must return when its context is canceled",
				troubles[at].Controller, troubles[at].Key)
		}
	}
}
