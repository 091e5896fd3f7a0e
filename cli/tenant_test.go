package cli_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controlplane"
)

// ranch is an application whose barns own herds of tasks, with the tenant's role of docs/security.md.
type ranch struct {
	t          *testing.T
	kubeconfig string
	dashboard  string        // its URL
	proceed    chan struct{} // lets the controller go on with a barn whose box is "slow"
}

// keepHerds gives a barn as many sets as its box says. The default is one.
func (r ranch) keepHerds(ctx context.Context, c client.Client, b *barn) (controller.Result, error) {
	suffixes := []string{"-herd"}
	switch b.Spec.Box {
	case "none":
		suffixes = nil
	case "two":
		suffixes = []string{"-cows", "-goats"}
	case "failing":
		return controller.Result{}, errors.New("the door is stuck")
	case "stalled":
		return controller.Result{}, controller.Terminal(errors.New("it has burned down"))
	case "slow":
		select {
		case <-r.proceed:
		case <-ctx.Done():
		}
	}
	var errs []error
	for _, suffix := range suffixes {
		_, err := client.For(c, herds).CreateOrUpdate(ctx, b.Namespace, b.Name+suffix, func(herd *agent.Set[taskSpec]) error {
			herd.Spec.Template.Spec.CPUs = b.Spec.CPUs
			return controller.Own(b, herd, barns.Kind())
		})
		errs = append(errs, err)
	}
	return controller.Result{}, errors.Join(errs...)
}

func (r ranch) app() cli.App {
	needs := func(t *task) agent.Needs { return agent.Needs{Resources: agent.Resources{"cpu": t.Spec.CPUs}} }
	run := func(ctx context.Context, t *agent.Task[*task]) error {
		fmt.Fprintln(t.Log, "grazing with", t.Unit.Spec.CPUs)
		<-ctx.Done()
		return nil
	}
	apps, tracks, instances := barns, herds, tasks
	return cli.App{Name: "ranch", Config: &controlplane.Config{Parts: app.Parts{
		app.Agents(boxes).WithOffer(func(*box) agent.Offer { return agent.Offer{Resources: agent.Resources{"cpu": 8}} }),
		app.Units(tasks).WithNeeds(needs).WithSets(herds).WithRun(run),
		controller.Define(barns, r.keepHerds).Owns(herds).WithReadyCondition(),
		kind.Must(kind.Define[taskSpec, struct{}]("farm.example.com/v1", "Estate")).ClusterScoped(),
		app.Role("viewer").CanRead(barns),
		app.Role("debugger").CanReadLogs(tasks).CanAccess(herds, "keelson-failed-log", "get"),
		app.Role("tenant").CanEdit(apps).CanReadLogs(instances).
			CanAccess(apps, "", "explain").CanAccess(tracks, "", "explain").CanAccess(instances, "", "explain"),
	}}}
}

func (r ranch) enter(stdin, line string) *process {
	return start(r.t, r.app(), stdin, strings.Fields(line+" --kubeconfig "+r.kubeconfig)...)
}

func (r ranch) run(line string) *process { return r.enter("", line) }

// until repeats a command until its output contains a text, and returns that output.
func (r ranch) until(line, text string) (out string) {
	r.t.Helper()
	require.EventuallyWithT(r.t, func(c *assert.CollectT) {
		out = r.run(line).wait().stdout.String()
		require.Contains(c, out, text)
	}, patience, 50*time.Millisecond)
	return out
}

func (r ranch) applyBarn(name string, cpus int, box string) {
	const manifest = "{apiVersion: farm.example.com/v1, kind: Barn, metadata: {name: %s}, spec: {cpus: %d, box: %q}}"
	r.enter(fmt.Sprintf(manifest, name, cpus, box), "apply -f -").succeeds(r.t)
}

// newUser returns a user who has a role in the namespace default.
func (r ranch) newUser(name, role string) ranch {
	const binding = `{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: %[1]s},
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: %[2]s},
  subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: %[1]s}]}`
	r.enter(fmt.Sprintf(binding, name, role), "apply -f -").succeeds(r.t)
	other := r
	other.kubeconfig = filepath.Join(r.t.TempDir(), "kubeconfig")
	r.run("kubeconfig create " + name + " --file " + other.kubeconfig).succeeds(r.t)
	return other
}

// startRanch starts a server and an agent, and returns the administrator.
func startRanch(t *testing.T) ranch {
	admin := ranch{t: t, kubeconfig: filepath.Join(t.TempDir(), "kubeconfig"), proceed: make(chan struct{})}
	s := admin.run("server --data-dir= --listen 127.0.0.1:0 --dashboard 127.0.0.1:0")
	admin.dashboard = s.await(t, `the dashboard is at (\S+)\n`)
	s.await(t, `get boxes\n`)
	join := "agent --name meadow --data-dir " + t.TempDir() + " " + admin.run("token create agent").succeeds(t)
	start(t, admin.app(), "", strings.Fields(join)...)
	admin.run("wait box/meadow --for=create --for=condition=Ready --timeout=-1s").succeeds(t)
	return admin
}

func TestAnOwnerStandsForItsSet(t *testing.T) {
	t.Parallel()
	admin := startRanch(t)
	ann := admin.newUser("ann", "tenant")
	ann.applyBarn("red", 1, "")
	ann.applyBarn("blue", 3, "")
	require.Contains(t, ann.run("rollout status barn/red").succeeds(t), "barn/red is ")
	ann.until("logs barn/red", "] grazing with 1\n")
	require.Equal(t, ann.run("logs herd/red-herd").succeeds(t), ann.run("logs barn/red").succeeds(t))

	t.Log("the set's last failure needs a permission of its own, and the command succeeds without it")
	ann.run("logs barn/red --previous").fails(t, 0, `cannot get resource "herds/keelson-failed-log"`)
	debugging := admin.newUser("dan", "debugger").run("logs herd/red-herd --previous")
	debugging.fails(t, 0, "none has failed")
	require.NotContains(t, debugging.stderr.String(), "cannot")

	t.Log("the previous rollout does not count for a new spec")
	ann.applyBarn("red", 2, "slow")
	status := ann.run("rollout status barn red")
	status.await(t, "waiting for its controller to read the change")
	close(admin.proceed)
	status.succeeds(t)
	require.Equal(t, "2", ann.run("get herd/red-herd -o jsonpath={.status.revision}").succeeds(t))
	ann.applyBarn("red", 2, "failing")
	status = ann.run("rollout status barn/red")
	status.await(t, "waiting for its controller, which has failed: the door is stuck")
	ann.applyBarn("red", 2, "stalled")
	status.fails(t, 1, "barn/red: it has stalled: it has burned down")

	t.Log("it must have exactly one set, which the user can find")
	ann.applyBarn("empty", 1, "none")
	ann.applyBarn("full", 0, "two")
	ann.run("wait barn/full --for=condition=Ready --timeout=-1s").succeeds(t)
	bob := admin.newUser("bob", "viewer")
	for _, command := range []string{"logs", "rollout status"} {
		ann.run(command+" barn/empty").fails(t, 1, "barn/empty: it owns no set")
		ann.run(command+" barn/full").fails(t, 1, "barn/full: it owns 2 sets, so name one of them: herd/full-cows, herd/full-goats")
		ann.run(command+" barn/absent").fails(t, 1, `"absent" not found`)
		ann.run(command+" box/meadow").fails(t, 2, `unknown kind "box"`)
		bob.run(command+" barn/blue").fails(t, 1, `cannot list resource "herds"`)
	}
	ann.run("rollout pause barn/blue").fails(t, 2, `unknown kind "barn": want herd`)

	t.Log("a cluster-scoped owner has its set in any namespace")
	admin.enter("{apiVersion: farm.example.com/v1, kind: Estate, metadata: {name: e}}", "apply -f -").succeeds(t)
	const herd = `{apiVersion: farm.example.com/v1, kind: Herd, spec: {template: {spec: {cpus: 0}}}, metadata: {name: far,
  namespace: kube-public, ownerReferences: [{apiVersion: farm.example.com/v1, kind: Estate, name: e, uid: %s}]}}`
	admin.enter(fmt.Sprintf(herd, admin.run("get estate/e -o jsonpath={.metadata.uid}").succeeds(t)), "apply -f -").succeeds(t)
	admin.run("rollout status estate/e").succeeds(t)
	admin.until("logs estate/e", "] grazing with 0\n")

	t.Log("without a status that tells, the set's rollout may be that of the previous spec")
	admin.enter("{apiVersion: farm.example.com/v1, kind: Estate, metadata: {name: e}, spec: {cpus: 2}}", "apply -f -").succeeds(t)
	admin.run("rollout status estate/e").fails(t, 1, "status.observedGeneration or the condition Ready, or name herd/far instead")
}

func TestATenantExplains(t *testing.T) {
	t.Parallel()
	admin := startRanch(t)
	ann, bob := admin.newUser("ann", "tenant"), admin.newUser("bob", "viewer")
	admin.enter("{apiVersion: farm.example.com/v1, kind: Task, metadata: {name: theirs, namespace: kube-public}, spec: {cpus: 9}}",
		"apply -f -").succeeds(t)
	ann.applyBarn("huge", 9, "")
	ann.applyBarn("stuck", 1, "failing")
	ann.run("wait task -l " + agent.SetLabel + "=huge-herd --for=create --timeout=-1s").succeeds(t)
	ann.run("wait barn/stuck --for=condition=Ready=false --timeout=-1s").succeeds(t)
	unit := "task/" + ann.run("get tasks -o jsonpath={.items[0].metadata.name}").succeeds(t)

	ann.until("explain barn/stuck", "the door is stuck")
	ann.until("explain barn/huge", "default/huge-herd")
	ann.until("explain herd/huge-herd", "default/huge-herd")
	waiting := ann.until("explain "+unit, "number 2 in the queue")
	require.Contains(t, waiting, "0/1 boxes are available: 1 Insufficient cpu")
	require.NotContains(t, ann.run("explain -o json "+unit).succeeds(t), "meadow", "it takes the permission to list the agents")
	admin.until("explain "+unit, "meadow")

	ann.run("explain task/theirs -n kube-public").fails(t, 1, "explain")
	ann.run("explain box/meadow").fails(t, 1, "explain")
	bob.run("explain barn/huge").fails(t, 1, "explain")
}
