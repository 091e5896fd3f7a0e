package managertest

import (
	"context"
	"slices"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/manifests"
)

// Operator describes a controller for an exploration that needs no scenario and no assertions. Samples and Main are required.
//
// [Operator.Explore] creates the samples in a cluster with [Config.SimulatePods], varies them, and then tries the faults of
// [controllertest.Explorer] while it creates, edits, deletes and recreates them. These classes of variations can be named in
// Explorer.Only and Explorer.Skip:
//
//	edit         set, change and remove each field, and change the other samples that the controller reads
//	name         use the longest valid names, one with a dot, and one that starts with a digit
//	order        create an object that the controller reads after those that refer to it
//	neighbor     create and delete a second object next to a sample
//	foreground   delete the samples in the foreground
//	never-ready  change the image and delete the samples while their pods never become ready
//	no-webhooks  create the samples without the defaults of mutating webhooks, as if they were older than those
//
// The search also reads the operator's source, in the test's module and in directories that replace modules. The class edit then sets the
// annotations and labels that the code reads, and the strings and numbers that it compares with fields. The class child-metadata puts those
// annotations and labels on the children, their pods and the other objects. An input that reaches new code is combined with others, and
// gets faults of its own. With go test -coverpkg, new code is recognized by the coverage, and the summary lists what has not run. For that
// list, a child process runs the test again up to the search, and repeats some of its runs.
//
// Pods run on the Nodes among the samples, or else on node, node-2 and node-3, in the zones a, b and c. Selectors, affinities, spread
// constraints and taints decide where. A pod that fits on no Node gets one of its own. Two more classes of faults are tried:
//
//	pod-terminating  the pods that are deleted in a step, or one that another client deletes, take 30 seconds to stop
//	node-lost        a Node is deleted, its pods follow 30 seconds later, and it registers again after three minutes
//
// Creating an object and then changing it must end like creating the changed object. A value or a change that the API server
// rejects, or that the controller rejects in the object's status, is not a finding. A Warning event also counts as a rejection, but a
// condition that predates the error, or that a working input also passes through, does not. These are not checked either:
//
//   - claims, Jobs and revisions that stay, and objects whose status reports that they have finished;
//   - existing Jobs and bare pods that keep their spec, unless they have a checksum of it;
//   - fields whose names suggest that they pause or bootstrap something, and those that the CRD describes as immutable or as used only
//     at creation.
//
// The summary gives the reason for each case that is not checked.
//
// One field is changed at a time, with about 1,000 edits for a sample at most, and up to 10 levels deep. Up to six edits share a run,
// unless it shows a difference. The fields that the samples set come first, and replicas also go to 0 and 1. Faults are placed in a
// scenario with up to three edits that cause new kinds of requests.
type Operator struct {
	// Manifests lists the files and directories with CRDs and webhook configurations, as in [Config].
	Manifests []string

	// Samples lists files and directories with objects for the controller, with their dependencies, such as Secrets, and with the objects
	// that it acts on, such as Nodes. All are created in each run, as are their namespaces. In a directory, other files are skipped with a
	// warning, as are kinds that are not served and further objects with the same name.
	Samples []string

	// RBAC lists files and directories with the controller's roles; see [controllertest.T.RBAC]. Empty means no check.
	RBAC []string

	// Main runs the controller until its context is canceled, and is called at every start. See [Manager] and [Controllers].
	Main func(ctx context.Context, p Process) error

	// Previous is like Main for the version from which an upgrade is tried. Both versions have the same CRDs. Nil means none.
	Previous func(ctx context.Context, p Process) error

	// Values replaces the generated values of fields, by paths such as "spec.config" or "spec.ports[].port". An empty list leaves
	// the field, and those below it, as the sample has it. Generated values keep the form of the sample's values, and must pass the
	// CRD's validation and the webhooks. Numbers change by small steps, and embedded Kubernetes types get a few known values.
	Values map[string][]any

	// OneWay lists fields that are never changed back or removed, such as a version. Shrinking a volume is never checked.
	OneWay []string

	// Setup is called at the start of each run, before Main. Use it for t.Ignore, t.Invariant, fakes of external systems, and
	// objects that the controller needs in order to start. It must not call t.Step. Nil does nothing.
	Setup func(t *controllertest.T, cp *ControlPlane)

	// Cluster configures the cluster, as in [Config]. Add Go kinds to its Kinds.
	Cluster keelson.Config

	// Explorer configures the search. Here, Runs is 250 if both it and Budget are 0, and the class stale is tried only if Only names it.
	Explorer controllertest.Explorer
}

const defaultRuns = 250

// Explore looks for bugs in the operator, and fails the test if there are findings. Call it outside a testing/synctest bubble.
func (o Operator) Explore(t *testing.T) {
	t.Helper()
	o.explorer(t).Explore(t, o.scenario)
}

// Search is like Explore, but returns the findings. It fails the test only if the Operator is not valid.
func (o Operator) Search(t *testing.T) *controllertest.Report {
	t.Helper()
	return o.explorer(t).Search(t, o.scenario)
}

func (o Operator) explorer(t *testing.T) controllertest.Explorer {
	t.Helper()
	if o.Main == nil {
		t.Fatal("managertest: Operator.Main is nil: want a function that runs the controller, such as the result of Manager")
	}
	e := o.Explorer
	if e.Budget == 0 && e.Runs == 0 {
		e.Runs = defaultRuns
	}
	if !slices.Contains(e.Only, "stale") { // current informers start with a consistent read
		e.Skip = append(slices.Clone(e.Skip), "stale")
	}
	return e
}

func (o Operator) scenario(t *controllertest.T) {
	cp := o.newControlPlane(t)
	if o.Setup != nil {
		o.Setup(t, cp)
	}
	o.deploy(cp)
}

func (o Operator) newControlPlane(t testing.TB) *ControlPlane {
	return start(t, Config{Manifests: o.Manifests, Cluster: o.Cluster, SimulatePods: true}, o.world(explore.From(t)))
}

type worldKey struct{}

// world returns the Nodes of a run: those of the samples, or else three.
func (o Operator) world(run *explore.Run) world {
	if w, ok := run.Shared().Load(worldKey{}); ok {
		return w.(world)
	}
	w := world{nodes: 3, placed: true}
	_, _ = manifests.EachSample(o.Samples, func(obj *unstructured.Unstructured) error { // Derive reports errors
		if obj.GroupVersionKind() == kind.Node.Kind().GroupVersionKind() {
			w.nodes = 0
		}
		return nil
	})
	run.Shared().Store(worldKey{}, w)
	return w
}

// deploy starts the operator, and takes the steps that the search has chosen for this run.
func (o Operator) deploy(cp *ControlPlane) {
	if len(o.RBAC) > 0 {
		cp.exploration.RBAC(o.RBAC)
	}
	if o.Previous != nil {
		cp.DeployPrevious(o.Previous)
	}
	cp.Deploy(o.Main)
	cp.exploration.Derive(cp.Cluster.Kinds(), explore.Input{Samples: o.Samples, Values: o.Values, OneWay: o.OneWay})
}
