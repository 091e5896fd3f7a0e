package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// writeAnnotation holds the number of the last write to an object.
const writeAnnotation = "sim.example/write"

// object is an entry of the ledger: an object that the workload has tried to create, and what the cluster has promised
// about it. Names are never reused.
type object struct {
	kind            *kind.Kind
	namespace, name string
	blocks          bool // it can deny requests, and is deleted when the faults end

	acknowledged int  // the number of the last acknowledged write, or 0
	deleting     bool // a deletion was sent
	deleted      bool // a deletion was acknowledged
}

func (o *object) String() string { return o.kind.Name + " " + o.name }

func (o *object) request(verb client.Verb) *client.Request {
	return &client.Request{Verb: verb, Kind: o.kind, Namespace: o.namespace, Name: o.name}
}

var (
	errNoPlane = errors.New("no control plane is ready")
	errCrashed = errors.New("the control plane crashed before it answered")
)

// send makes a request to a random control plane that is ready, and notes the result in the timeline.
func (w *workload) send(what string, request func(*keelson.Cluster) (*client.Request, error)) error {
	var ready []*planeProcess
	for _, p := range w.sim.planes() {
		if proc := p.running.Load(); proc != nil && proc.ready.Load() {
			ready = append(ready, proc)
		}
	}
	if len(ready) == 0 {
		return errNoPlane
	}
	proc := ready[w.writes%len(ready)]
	ctx, cancel := context.WithTimeout(proc.ctx, 3*time.Second)
	defer cancel()
	req, err := request(proc.cluster)
	if err == nil {
		_, err = proc.cluster.Client().Do(ctx, req)
	}
	if proc.crashed.Load() {
		err = errCrashed
	}
	if err == nil {
		w.sim.count(writeAcknowledged, 1)
		w.sim.notef("  %s", what)
		return nil
	}
	switch text := err.Error(); {
	case strings.Contains(text, "disk is full"):
		w.sim.count(writeDiskFull, 1)
		if req.Verb == client.Delete {
			w.sim.failf("a full disk prevents a deletion: %s: %v", what, err)
		}
	case strings.Contains(text, "exceeded quota"), strings.Contains(text, "denied request"), strings.Contains(text, "failed calling webhook"):
		w.sim.count(writeDenied, 1)
	case apierrors.IsInvalid(err) && req.Verb == client.Create, apierrors.IsBadRequest(err):
		w.sim.failf("the workload is invalid: %s: %v", what, err)
	}
	w.sim.notef("  %s: %.100v", what, err)
	return err
}

// create creates an object from its YAML, which lacks the type and metadata.
func (w *workload) create(apiVersion, kindName, namespace, name, body string) {
	w.writes++
	o := &object{namespace: namespace, name: name, blocks: kindName == "ResourceQuota" || strings.HasPrefix(apiVersion, "admissionregistration")}
	manifest := fmt.Sprintf("apiVersion: %s\nkind: %s\nmetadata: {namespace: %q, name: %q, annotations: {%s: \"%d\"}}\n%s",
		apiVersion, kindName, namespace, name, writeAnnotation, w.writes, body)
	err := w.send("create "+kindName+" "+strings.TrimPrefix(namespace+"/"+name, "/"), func(c *keelson.Cluster) (*client.Request, error) {
		decoded, err := c.Kinds().DecodeManifest([]byte(manifest))
		if err != nil {
			if kindName != "Widget" { // its CRD may not be established yet
				w.sim.must("decode "+manifest, err)
			}
			return nil, err
		}
		o.kind = decoded[0].Kind
		w.ledger = append(w.ledger, o)
		return &client.Request{Verb: client.Create, Kind: o.kind, Namespace: namespace, Object: decoded[0].Object}, nil
	})
	if err != nil {
		return
	}
	o.acknowledged = w.writes
	if o.blocks {
		w.blockers.Add(1)
	}
}

// update applies a merge patch, given as YAML without metadata. It does nothing if o is nil.
func (w *workload) update(o *object, patch string) {
	if o == nil {
		return
	}
	w.writes++
	err := w.patch(o, fmt.Sprintf("metadata: {annotations: {%s: \"%d\"}}\n%s", writeAnnotation, w.writes, patch))
	if err == nil {
		o.acknowledged = w.writes
	}
}

func (w *workload) patch(o *object, patch string) error {
	return w.send("patch "+o.String(), func(*keelson.Cluster) (_ *client.Request, err error) {
		req := o.request(client.Patch)
		req.PatchType = types.MergePatchType
		req.PatchData, err = yaml.YAMLToJSON([]byte(patch))
		w.sim.must("decode "+patch, err)
		return req, err
	})
}

// delete deletes an object, unless o is nil.
func (w *workload) delete(o *object, propagation metav1.DeletionPropagation) error {
	if o == nil {
		return nil
	}
	w.writes++
	o.deleting = true
	err := w.send(fmt.Sprintf("delete %s (%s)", o, propagation), func(*keelson.Cluster) (*client.Request, error) {
		req := o.request(client.Delete)
		req.Delete.PropagationPolicy = &propagation
		return req, nil
	})
	if o.deleted = err == nil; o.deleted && o.blocks && o.acknowledged > 0 {
		w.blockers.Add(-1)
	}
	return err
}

// existing returns the objects that are known to exist and match.
func (w *workload) existing(match func(*object) bool) (found []*object) {
	for _, o := range w.ledger {
		if o.acknowledged > 0 && !o.deleting && match(o) {
			found = append(found, o)
		}
	}
	return found
}

// verifyLedger checks that c shows every acknowledged write and deletion.
func (w *workload) verifyLedger(ctx context.Context, c client.Client) error {
	var errs []error
	for _, o := range w.ledger {
		res, err := c.Do(ctx, o.request(client.Get))
		switch {
		case apierrors.IsNotFound(err):
			if o.acknowledged > 0 && !o.deleting {
				errs = append(errs, fmt.Errorf("%s is lost", o))
			}
		case err != nil:
			errs = append(errs, fmt.Errorf("%s: %w", o, err))
		case o.deleted:
			errs = append(errs, fmt.Errorf("%s was deleted and still exists, with finalizers %v", o, res.Object.GetFinalizers()))
		default:
			if stored, err := strconv.Atoi(res.Object.GetAnnotations()[writeAnnotation]); err != nil || stored < o.acknowledged {
				errs = append(errs, fmt.Errorf("%s is at write %d, but write %d was acknowledged", o, stored, o.acknowledged))
			}
		}
	}
	return errors.Join(errs...)
}
