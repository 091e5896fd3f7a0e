package explore

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/vary"
)

// script holds the steps of a derived scenario. It is not changed once a run has it.
type script struct {
	samples  *samples
	trees    map[*sample]vary.Object // that the samples have after the steps so far; nil for one that is left out
	steps    []scriptStep
	created  int    // the number of the step that first creates the primary samples
	clause   string // what is unusual about the input, for a headline
	guessed  bool   // it has a value that may make no sense
	longName string // of a sample, which reports abbreviate
	unready  bool   // pods never become ready
}

type scriptStep struct {
	name string
	do   func(*Run) error
}

// clause returns what is unusual about the input of a run, or an empty string.
func (r *Run) clause() string {
	if r.script == nil {
		return ""
	}
	return r.script.clause
}

// prerequisites returns a script that creates all but the primary samples. If varied is not nil, tree takes its place.
func (s *samples) prerequisites(varied *sample, tree vary.Object) *script {
	out := &script{samples: s, trees: map[*sample]vary.Object{}}
	for _, o := range s.objects {
		if out.trees[o] = o.tree; o == varied {
			out.trees[o] = tree
		}
	}
	return out.create(s.of(supporting, referenced), "")
}

// create returns a script that creates all samples. how describes how tree differs from the varied sample.
func (s *samples) create(varied *sample, tree vary.Object, how string) *script {
	out := s.prerequisites(varied, tree).create(s.of(primary), how)
	out.created = len(out.steps)
	return out
}

func (s *script) step(name string, do func(*Run) error) *script {
	s.steps = append(s.steps, scriptStep{strings.TrimSpace(name), do})
	return s
}

// each adds a step that does something to each of the objects, if there are any. The format has a %s for their names.
func (s *script) each(format string, objects []*sample, do func(r *Run, o *sample) error) *script {
	var current []*sample
	var names []string
	for _, o := range objects {
		if tree := s.trees[o]; tree != nil {
			o := *o
			o.tree, o.name = tree, (&unstructured.Unstructured{Object: tree}).GetName()
			current, names = append(current, &o), append(names, o.String())
		}
	}
	if len(current) == 0 {
		return s
	}
	return s.step(strings.Replace(format, "%s", strings.Join(names, ", "), 1), func(r *Run) error {
		for _, o := range current {
			if err := do(r, o); err != nil {
				return fmt.Errorf("%s: %w", o, err)
			}
		}
		return nil
	})
}

func (s *script) create(objects []*sample, how string) *script {
	return s.each("create %s "+how, objects, func(r *Run, o *sample) error {
		if o.tier == primary && o.kind != "Namespace" {
			return r.createSample(o, o.tree, false)
		}
		_, err := client.Apply(r.ctx, r.testClient(), r.served, []byte(encode(o.tree))) // the cluster may have it already
		return err
	})
}

// change adds a step that patches the difference, as kubectl apply does.
func (s *script) change(o *sample, to vary.Object, name string) *script {
	from := s.trees[o]
	s.trees[o] = to
	return s.step(name, func(r *Run) error {
		patch, err := jsonpatch.CreateMergePatch([]byte(encode(from)), []byte(encode(to)))
		if err != nil {
			return err
		}
		return r.send(o, client.Request{Verb: client.Patch, Name: o.name, PatchType: types.MergePatchType, PatchData: patch})
	})
}

func (s *script) delete() *script {
	for _, tier := range []tier{primary, referenced} {
		s.each("delete %s", s.samples.of(tier), (*Run).deleteSample)
	}
	return s
}

// deleteInForeground adds another client's finalizer first, which stands for the time that children take to terminate in a real cluster.
func (s *script) deleteInForeground() *script {
	return s.each("delete %s in the foreground", s.samples.of(primary), func(r *Run, o *sample) error {
		if err := r.intrude(r.kindOf(o), o.id, "", addFinalizer); err != nil {
			return err
		}
		r.sleep(time.Second) // a reconcile in progress cannot know of the deletion
		options := metav1.DeleteOptions{PropagationPolicy: new(metav1.DeletePropagationForeground)}
		return r.send(o, client.Request{Verb: client.Delete, Name: o.name, Delete: options})
	})
}

// play takes the steps of the run's script. The run is inconclusive if the API server rejects one.
func (r *Run) play() {
	attempt := func(do func(*Run) error) {
		defer r.exitIfEnded()
		if err := do(r); err != nil {
			r.mu.Lock()
			defer r.mu.Unlock()
			if isWebhookPanic(err) {
				r.fail(problem{check: checkPanic, text: err.Error()})
				return
			}
			r.rejected = err
			r.abandon()
		}
	}
	if r.script.unready {
		r.mu.Lock()
		r.unready = allPods
		r.mu.Unlock()
	}
	for i, s := range r.script.steps {
		r.Step(s.name, func() {
			if i == 0 { // not earlier, because the controller may have a webhook for them
				attempt((*Run).createNamespaces)
			}
			attempt(s.do)
		})
	}
}

// isWebhookPanic reports whether a rejection is a panic that controller-runtime has recovered in a webhook.
func isWebhookPanic(err error) bool {
	return err != nil && strings.Contains(err.Error(), "panic: ") && strings.Contains(err.Error(), "[recovered]")
}

// createNamespaces creates the namespaces that samples are in, unless they are samples themselves.
func (r *Run) createNamespaces() error {
	names := map[string]bool{}
	for _, o := range slices.Backward(r.samples.objects) {
		names[o.namespace] = true
		if o.kind == "Namespace" {
			delete(names, o.name)
		}
	}
	delete(names, "")
	for _, name := range slices.Sorted(maps.Keys(names)) {
		ns := kind.Namespace.New()
		ns.Name = name
		_, err := client.For(r.clientFor(authn.System(intruder)), kind.Namespace).Create(r.ctx, ns)
		if err != nil && !apierrors.IsAlreadyExists(err) {
			return err
		}
	}
	return nil
}

func (r *Run) testClient() client.Client { return r.clientFor(authn.System("test")) }

// kindOf returns the kind of a sample as this run's control plane serves it.
func (r *Run) kindOf(o *sample) *kind.Kind {
	k, _ := r.served.ByKind(o.apiKind.GroupVersionKind()) // every run serves the same kinds
	return k
}

func (r *Run) send(o *sample, req client.Request) error {
	req.Kind, req.Namespace = r.kindOf(o), o.namespace
	_, err := r.testClient().Do(r.ctx, &req)
	return err
}

func (r *Run) createSample(o *sample, tree vary.Object, dryRun bool) error {
	_, err := r.createAs(r.testClient(), o, tree, dryRun)
	return err
}

func (r *Run) createAs(c client.Client, o *sample, tree vary.Object, dryRun bool) (kind.Instance, error) {
	data := []byte(encode(tree))
	if lacking := r.kindOf(o).Lacking(data, ""); len(lacking) > 0 {
		return nil, lacking.ToAggregate()
	}
	obj, err := r.kindOf(o).DecodeRequest(data, true)
	if err != nil {
		return nil, err
	}
	resp, err := c.Do(r.ctx, &client.Request{Verb: client.Create, Kind: r.kindOf(o), Namespace: o.namespace, Object: obj, DryRun: dryRun})
	if err != nil {
		return nil, err
	}
	return resp.Object, nil
}

func (r *Run) deleteSample(o *sample) error {
	return client.IgnoreNotFound(r.send(o, client.Request{Verb: client.Delete, Name: o.name}))
}
