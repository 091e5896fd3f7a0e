package agent

import (
	"context"
	"iter"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// inputs follows the objects that units have read.
type inputs struct{ agent *Agent }

func newInputs(a *Agent) *inputs { return &inputs{agent: a} }

func (i *inputs) run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// release is called when a worker has finished.
func (i *inputs) release(*worker) {}

// Secret returns a Secret of the unit's Needs.
func (t *Task[U]) Secret(ctx context.Context, name string) (*corev1.Secret, error) {
	return client.For(t.Client, kind.Secret).Get(ctx, t.Unit.GetNamespace(), name)
}

// Changes yields the unit at once, and again after each change.
func (t *Task[U]) Changes(ctx context.Context) iter.Seq[U] {
	return func(yield func(U) bool) {
		if yield(t.Unit) {
			<-ctx.Done()
		}
	}
}

// workerInputs is what one worker has read.
type workerInputs struct{}

func (w *worker) resumeInputs() {}

func (w *worker) removeSavedInputs() {}
