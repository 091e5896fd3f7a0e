package flow

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"go.uber.org/zap"
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Run creates the FlowSchemas and PriorityLevelConfigurations that every cluster begins with, where they are missing, keeps the gate as those
// of the cluster say, and tells FlowSchemas in their status whether their level exists. Those that no cluster can do without it puts back at once. It
// returns nil when ctx ends. Until a failure is over, the gate goes on as it was last told. It runs once.
func (g *Gate) Run(ctx context.Context, c client.Client) error {
	if g.running.Swap(true) {
		return errors.New("flow: Run was called before")
	}
	client.Follow(ctx, func(ctx context.Context) error { return g.follow(ctx, c) }, func(err error) {
		g.cfg.Logger.Debug("priority levels are read again", zap.Error(err))
	})
	return nil
}

// follow does what Run does until something fails.
func (g *Gate) follow(ctx context.Context, c client.Client) error {
	levels, schemas := client.For(c, kind.PriorityLevelConfiguration), client.For(c, kind.FlowSchema)
	if err := ensureAll(ctx, levels, schemas, func(string) bool { return true }); err != nil {
		return errors.Join(err, g.read(ctx, c)) // what is stored applies even if the defaults are rejected
	}
	changed := make(chan error, 2)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running := 0
	defer func() {
		cancel()
		for range running {
			<-changed
		}
	}()
	notify := make(chan struct{}, 1)
	for _, k := range []*kind.Kind{kind.PriorityLevelConfiguration.Kind(), kind.FlowSchema.Kind()} {
		view, err := client.Open(ctx, c, &client.Request{Verb: client.List, Kind: k})
		if err != nil {
			return fmt.Errorf("flow: follow %s: %w", k, err)
		}
		running++
		go func() { changed <- tell(ctx, view.Watcher, notify) }()
	}
	for {
		if err := ensureAll(ctx, levels, schemas, mandatory); err != nil {
			return errors.Join(err, g.read(ctx, c))
		}
		if err := g.read(ctx, c); err != nil {
			return err
		}
		select {
		case <-notify:
		case err := <-changed:
			running--
			return err
		}
	}
}

// tell passes on that something changed, until the watcher ends.
func tell(ctx context.Context, w client.Watcher, notify chan<- struct{}) error {
	defer func() { _ = w.Close() }()
	for {
		event, err := w.Next(ctx)
		if err != nil {
			return err
		}
		if event.Type == client.Bookmark {
			continue
		}
		select {
		case notify <- struct{}{}:
		default: // it has been told and did not look yet
		}
	}
}

// read configures the gate with what there is.
func (g *Gate) read(ctx context.Context, c client.Client) error {
	levels, schemas := client.For(c, kind.PriorityLevelConfiguration), client.For(c, kind.FlowSchema)
	l, err := levels.List(ctx)
	if err != nil {
		return err
	}
	s, err := schemas.List(ctx)
	if err != nil {
		return err
	}
	g.Configure(s.Items, l.Items)
	exists := make(map[string]bool, len(l.Items))
	for _, each := range l.Items {
		exists[each.Name] = true
	}
	for _, each := range s.Items {
		if err := report(ctx, schemas, each, exists[each.Spec.PriorityLevelConfiguration.Name]); err != nil {
			return err
		}
	}
	return nil
}

// report keeps the condition Dangling, which kubectl shows as MISSINGPL.
func report(ctx context.Context, schemas client.Typed[*flowcontrolv1.FlowSchema], s *flowcontrolv1.FlowSchema, exists bool) error {
	level := s.Spec.PriorityLevelConfiguration.Name
	want := flowcontrolv1.FlowSchemaCondition{
		Type: flowcontrolv1.FlowSchemaConditionDangling, Status: flowcontrolv1.ConditionFalse, Reason: "Found",
		Message: fmt.Sprintf("This FlowSchema references the PriorityLevelConfiguration object named %q and it exists", level),
	}
	if !exists {
		want.Status, want.Reason = flowcontrolv1.ConditionTrue, "NotFound"
		want.Message = fmt.Sprintf("This FlowSchema references the PriorityLevelConfiguration object named %q but there is no such object", level)
	}
	want.LastTransitionTime = metav1.Now().Rfc3339Copy()
	for _, had := range s.Status.Conditions {
		if had.Type == want.Type && had.Status == want.Status {
			if had.Message == want.Message {
				return nil
			}
			want.LastTransitionTime = had.LastTransitionTime
		}
	}
	patch, err := json.Marshal(map[string]any{
		"apiVersion": flowcontrolv1.SchemeGroupVersion.String(), "kind": "FlowSchema", "metadata": map[string]string{"name": s.Name},
		"status": map[string]any{"conditions": []any{want}},
	})
	if err != nil {
		return err
	}
	_, err = schemas.Patch(ctx, "", s.Name, types.ApplyYAMLPatchType, patch, client.ManagedBy("api-priority-and-fairness-config-consumer-v1"), client.Force(),
		func(r *client.Request) { r.Subresource = "status" })
	return client.IgnoreNotFound(err)
}

// ensureAll does so for both kinds, as far as which has the name.
func ensureAll(ctx context.Context, levels client.Typed[*flowcontrolv1.PriorityLevelConfiguration], schemas client.Typed[*flowcontrolv1.FlowSchema], which func(name string) bool) error {
	err := ensure(ctx, levels, Levels(), which, func(into, from *flowcontrolv1.PriorityLevelConfiguration) { into.Spec = fixed(&into.Spec, &from.Spec) })
	if err != nil {
		return err
	}
	return ensure(ctx, schemas, Schemas(), which, func(into, from *flowcontrolv1.FlowSchema) { into.Spec = from.Spec })
}

// ensure creates what is missing, and brings what nobody has taken over, or may, to what this release has. set carries over the part that counts.
func ensure[T kind.Instance](ctx context.Context, c client.Typed[T], wanted []T, which func(name string) bool, set func(into, from T)) error {
	for _, want := range wanted {
		if !which(want.GetName()) {
			continue
		}
		had, err := c.Get(ctx, "", want.GetName())
		switch {
		case apierrors.IsNotFound(err):
			if _, err = c.Create(ctx, want); apierrors.IsAlreadyExists(err) {
				err = nil
			}
		case err == nil && (mandatory(want.GetName()) || had.GetAnnotations()[flowcontrolv1.AutoUpdateAnnotationKey] == "true"):
			_, err = c.Mutate(ctx, "", want.GetName(), func(obj T) error { set(obj, want); return nil })
		}
		if err != nil {
			return fmt.Errorf("flow: %s: %w", want.GetName(), err)
		}
	}
	return nil
}
