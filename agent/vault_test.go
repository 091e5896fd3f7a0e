package agent_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
)

// vault is a fleet with one agent, whose units read the Secret "key" and the agent's object.
type vault struct {
	kit
	device  *agenttest.Agent
	runners []agent.AnyRunner // of device; a change applies to its next start
	tasks   sync.Map          // the latest of each unit, by name

	gets, lists, watches atomic.Int32 // authorizations for the Secret
	getOnly              atomic.Bool  // the control plane denies lists and watches of it, as release 81e41234 does
	denyOnce             atomic.Bool  // it responds with Forbidden to the next get of it
}

func inVault(t *testing.T, offlineSecrets bool, test func(*testing.T, *vault)) {
	synctest.Test(t, func(t *testing.T) {
		v, cfg := &vault{}, farmConfig()
		cfg.Authorizers = []authz.Authorizer{authz.Func(v.authorize)}
		f := agenttest.New(t, cfg)
		v.kit = kit{f, &farm{fleet: &fleet{t: t, cp: f.ControlPlane()}}}
		v.runners = []agent.AnyRunner{agent.Runner[*job]{Kind: jobs, Run: v.run, OfflineSecrets: offlineSecrets}}
		device := v.machineConfig("a")
		device.Runners, device.DrainTimeout = v.runners, 0
		v.device = v.AddAgent(device)
		v.setSecret("default", "value-one")
		test(t, v)
	})
}

func (v *vault) authorize(_ context.Context, a authz.Attributes) (authz.Decision, error) {
	if a.Resource != "secrets" {
		return authz.Decision{}, nil
	}
	map[string]*atomic.Int32{"get": &v.gets, "list": &v.lists, "watch": &v.watches}[a.Verb].Add(1)
	if a.Verb == "get" {
		return authz.Decision{Denied: v.denyOnce.Swap(false)}, nil
	}
	return authz.Decision{Denied: v.getOnly.Load()}, nil
}

// run records each iteration of Changes. A unit with Fails set leaves all reads to the test.
func (v *vault) run(ctx context.Context, t *task) error {
	v.tasks.Store(t.Unit.Name, t)
	if t.Unit.Spec.Fails {
		<-ctx.Done()
		return nil
	}
	for unit := range t.Changes(ctx) {
		if unit.Spec.Needs.Canceled || unit.Spec.Needs.Suspended { // this change of the spec can arrive before the request to stop
			continue
		}
		value := describeSecret(t.Secret(ctx, "key"))
		device, err := t.Agent(ctx)
		if ctx.Err() != nil || err != nil {
			return err
		}
		v.record(fmt.Sprintf("%s:%d %s [%s]", unit.Name, unit.Spec.Seconds, value, device.(*machine).Spec.State))
	}
	return nil
}

func describeSecret(secret *corev1.Secret, err error) string {
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return "Timeout"
	case err != nil:
		return string(apierrors.ReasonForError(err))
	}
	return string(secret.Data["value"])
}

func (v *vault) task(name string) *task {
	t, _ := v.tasks.Load(name)
	return t.(*task)
}

// read reads the Secret as a unit would, for up to a minute.
func (v *vault) read(unit string) string {
	ctx, cancel := context.WithTimeout(v.farm.t.Context(), time.Minute)
	defer cancel()
	return describeSecret(v.task(unit).Secret(ctx, "key"))
}

func (v *vault) resume() {
	v.RestartControlPlane()
	v.cp = v.ControlPlane()
}

func (v *vault) setSecret(namespace, value string) {
	ctx, secrets := v.farm.t.Context(), client.For(v.Client(), kind.Secret)
	secret := &corev1.Secret{Data: map[string][]byte{"value": []byte(value)}}
	secret.Namespace, secret.Name = namespace, "key"
	_, err := secrets.Update(ctx, secret)
	if apierrors.IsNotFound(err) {
		_, err = secrets.Create(ctx, secret)
	}
	require.NoError(v.farm.t, err)
	synctest.Wait()
}

func (v *vault) deleteSecret() {
	require.NoError(v.farm.t, client.For(v.Client(), kind.Secret).Delete(v.farm.t.Context(), "default", "key"))
	v.Advance(time.Second)
}

func (v *vault) editDevice(change func(*machine)) {
	_, err := client.For(v.Client(), machines).Mutate(v.farm.t.Context(), "", "a", func(m *machine) error {
		change(m)
		return nil
	})
	require.NoError(v.farm.t, err)
	v.Advance(time.Second)
}

func (v *vault) cancel(name string) {
	_, err := v.jobs().Mutate(v.farm.t.Context(), "default", name, func(j *job) error {
		j.Spec.Needs.Canceled = true
		return nil
	})
	require.NoError(v.farm.t, err)
	agenttest.WaitFor(v.Fleet, jobs, "default", name, func(j *job) bool { return j.Status.Ended() })
}

// openWatches counts the watches of the Secret, by the authorization that each gets once a minute.
func (v *vault) openWatches() int {
	v.watches.Store(0)
	v.Advance(time.Minute)
	return int(v.watches.Load())
}

// latest returns the last iteration. An outage adds iterations, since it changes the agent's ready label.
func (v *vault) latest() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	history := append([]string{""}, v.history...)
	v.history = nil
	return history[len(history)-1]
}

func keyUser(passive bool) jobSpec {
	return jobSpec{Fails: passive, Needs: agent.Needs{Secrets: []string{"key"}, Policy: agent.Policy{OnLost: agent.Stay}}}
}
