package app_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestOneListMakesTheServerAndItsAgents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		expiring := agent.Units[*task]{ExpireAfter: time.Hour}
		fleet := agenttest.New(t, controlplane.Config{Parts: app.Parts{hostsPart, app.Parts{tasksPart.WithSettings(expiring).WithRun(succeed)}}})
		fleet.Join("small")
		fleet.Join("large", "--cpus=8")
		require.Equal(t, "large", runToEnd(t, fleet, tasks, "big", 3).Status.Agent)
		small, err := client.For(fleet.Client(), hosts).Get(t.Context(), "", "small")
		require.NoError(t, err)
		require.EqualValues(t, 2, small.Status.CPUs)

		fleet.RestartControlPlane()
		require.EqualValues(t, 1, runToEnd(t, fleet, tasks, "default", 0).Spec.CPUs)
		agenttest.WaitGone(fleet, tasks, "default", "big")
	})
}

func TestTagsApply(t *testing.T) {
	notOld := kind.Strategy{Validate: func(obj, _ kind.Instance) field.ErrorList {
		if obj.GetName() == "old" {
			return field.ErrorList{field.Forbidden(field.NewPath("metadata", "name"), "too old")}
		}
		return nil
	}}
	for name, cfg := range map[string]controlplane.Config{
		"only stored":    {Parts: app.Parts{sites.With(notOld)}},
		"tagged already": {Parts: app.Parts{kind.Must(crd.Tagged(sites.With(notOld)))}},
		"tags replaced":  {Parts: app.Parts{kind.Must(crd.Tagged(sites)).With(notOld)}},
		"after its use":  {Parts: app.Parts{controller.Define(sites, doNothing), sites.With(notOld)}},
		"only in Kinds":  {Kinds: []*kind.Kind{sites.With(notOld).Kind()}},
		"from Kinds":     {Parts: app.Parts{controller.Define(sites, doNothing)}, Kinds: []*kind.Kind{sites.With(notOld).Kind()}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := agenttest.New(t, cfg).Client()
				err := create(t, c, sites, "old", taskSpec{})
				require.ErrorContains(t, err, "too old")
				require.Equal(t, 1, strings.Count(err.Error(), "spec.script: "), err)
				require.NoError(t, create(t, c, sites, "new", taskSpec{Script: "a"}))
			})
		})
	}
	require.Nil(t, sites.Kind().Validate, "the application's own definition has changed")
}

func TestTagsApplyToTemplates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, set := agenttest.New(t, controlplane.Config{Parts: app.Parts{hostsPart, tasksPart}}), taskSets.New()
		set.Namespace, set.Name = "default", "web"
		_, err := client.For(fleet.Client(), taskSets).Create(t.Context(), set)
		require.ErrorContains(t, err, "spec.template.spec.script")
	})
}

func TestSeveralKindsOfAgents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, controlplane.Config{
			Parts: app.Parts{
				hostsPart, tasksPart.WithAgents(hosts).WithRun(succeed),
				app.Agents(builders), app.Units(builds).WithAgents(builders).WithRun(succeed),
			},
			Agents: []controlplane.Agents{{Kind: builders.Kind(), Timeout: time.Hour}},
		})
		builder := builders.New() // its Go type is that of a Host
		builder.Name = "builder"
		agents := []*agenttest.Agent{fleet.Join("host"), fleet.AddAgent(agent.Config{Object: builder})}
		require.Equal(t, "host", runToEnd(t, fleet, tasks, "a", 1).Status.Agent)
		require.Equal(t, "builder", runToEnd(t, fleet, builds, "a", 1).Status.Agent)

		for _, a := range agents {
			a.Cut()
		}
		agenttest.WaitFor(fleet, hosts, "", "host", func(h *host) bool { return !agent.Ready(h) })
		fleet.Advance(time.Minute)
		builder, err := client.For(fleet.Client(), builders).Get(t.Context(), "", "builder")
		require.NoError(t, err)
		require.True(t, agent.Ready(builder), "its entry of Config.Agents has a longer timeout")
	})
}

func TestAgentsOfPartsAreDialedInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, controlplane.Config{
			Parts:  app.Parts{hostsPart, tasksPart.WithRun(serve)},
			Agents: []controlplane.Agents{{Subresources: []string{"greeting"}}},
		})
		h := hosts.New()
		h.Name, h.Status.CPUs = "a", 1
		fleet.AddAgent(agent.Config{Object: h, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, "hello")
		})})
		require.NoError(t, create(t, fleet.Client(), tasks, "web", taskSpec{Script: "serve"}))
		agenttest.WaitFor(fleet, tasks, "default", "web", func(u *task) bool { return u.Status.Ready })
		response, err := client.For(fleet.Client(), tasks).Stream(t.Context(), "default", "web", "greeting", nil)
		require.NoError(t, err)
		text, err := io.ReadAll(response)
		require.NoError(t, errors.Join(err, response.Close()))
		require.Equal(t, "hello", string(text))
	})
}

func TestReplaceRun(t *testing.T) {
	fail := func(context.Context, *agent.Task[*task]) error { return errors.New("the real run") }
	rejectBig := func(_ context.Context, t *agent.Task[*task]) error {
		if t.Unit.Spec.CPUs > 1 {
			return errors.New("too big")
		}
		return nil
	}
	parts := app.Parts{
		hostsPart,
		tasksPart.WithRunner(agent.Runner[*task]{Run: fail, Prepare: rejectBig}),
		app.Units(builds).WithRunner(container.Runner(&container.Host{}, builds, func(*task) container.Spec { return container.Spec{} })),
	}
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, controlplane.Config{Parts: parts})
		agenttest.ReplaceRun(fleet, tasks, succeed)
		agenttest.ReplaceRun(fleet, builds, succeed)
		fleet.Join("a")
		require.Equal(t, agent.Succeeded, runToEnd(t, fleet, tasks, "small", 1).Status.Phase)
		require.Equal(t, "PrepareFailed", runToEnd(t, fleet, tasks, "big", 2).Status.Reason)
		require.Equal(t, agent.Succeeded, runToEnd(t, fleet, builds, "container", 1).Status.Phase)
	})
	synctest.Test(t, func(t *testing.T) { // the list is as it was
		fleet := agenttest.New(t, controlplane.Config{Parts: parts})
		agenttest.ReplaceRun(fleet, builds, succeed)
		fleet.Join("a")
		require.Contains(t, runToEnd(t, fleet, tasks, "small", 1).Status.Message, "the real run")
	})
}

// rejecter is a part of the application's own.
type rejecter struct{}

func (rejecter) Kinds() []*kind.Kind { return sites.Kinds() }

func (rejecter) Admission() admission.Plugin {
	return admission.Plugin{Name: "rejecter", Validate: func(_ context.Context, r *admission.Request) error {
		if r.Kind.Is(sites.Kind()) {
			return admission.Forbidden(r, "closed")
		}
		return nil
	}}
}

type misregistered struct{ rejecter }

func (misregistered) Register(*controller.Manager) {}

type byPointer struct{ rejecter }

func (*byPointer) Register(*controller.Manager) error { return nil }

type unitsWithController struct{ app.UnitsPart[*task] }

func (unitsWithController) Register(*controller.Manager) error {
	return errors.New("it was registered")
}

func TestAPartOfYourOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet := agenttest.New(t, controlplane.Config{Parts: app.Parts{rejecter{}}})
		require.ErrorContains(t, create(t, fleet.Client(), sites, "a", taskSpec{Script: "a"}), "closed")
	})
}

func TestTheServerReportsMistakes(t *testing.T) {
	type badSpec struct {
		Size string `json:"size" minimum:"many"`
	}
	type misspelledSpec struct {
		Size int `json:"size" minimun:"1"`
	}
	strictSites := sites.With(kind.Strategy{NeedsVersion: true})
	second := siteController
	second.Name = "second"
	var undefined kind.Type[*task]
	reader := app.Role("reader").CanRead(sites)
	for want, cfg := range map[string]controlplane.Config{
		"Parts[1][0]: it is nil":                 {Parts: app.Parts{sites, app.Parts{nil}}},
		"Parts[0]: its kind is not defined":      {Parts: app.Parts{app.Units(undefined)}},
		"Parts[0]: it is the zero value":         {Parts: app.Parts{app.RolePart{}}},
		"has the wrong method Register":          {Parts: app.Parts{misregistered{}}},
		"another definition of sites":            {Parts: app.Parts{sites, strictSites}},
		"kind Bad: ":                             {Parts: app.Parts{kind.Must(kind.Define[badSpec, struct{}]("example.com/v1", "Bad"))}},
		"add .ClusterScoped()":                   {Parts: app.Parts{app.Agents(sites)}},
		"Agents(hosts.example.com) is listed":    {Parts: app.Parts{hostsPart, hostsPart}},
		"Units(tasks.example.com) is listed":     {Parts: app.Parts{hostsPart, tasksPart, tasksPart}},
		"no agents run them":                     {Parts: app.Parts{tasksPart}},
		"choose one by WithAgents":               {Parts: app.Parts{hostsPart, app.Agents(builders), tasksPart}},
		"which is no kind of agents":             {Parts: app.Parts{hostsPart, tasksPart.WithAgents(builders)}},
		"it has two runners":                     {Parts: app.Parts{hostsPart, tasksPart.WithRun(succeed).WithRun(serve)}},
		"the function Run is nil":                {Parts: app.Parts{hostsPart, tasksPart.WithRun(nil)}},
		"WithSettings: its Kind is builds":       {Parts: app.Parts{hostsPart, tasksPart.WithSettings(agent.Units[*task]{Kind: builds})}},
		"WithRunner: its Kind is builds":         {Parts: app.Parts{hostsPart, tasksPart.WithRunner(agent.Runner[*task]{Kind: builds})}},
		"WithSets: want a kind":                  {Parts: app.Parts{hostsPart, tasksPart.WithSets(nil)}},
		"Sets: ":                                 {Parts: app.Parts{hostsPart, tasksPart.WithSets(sites)}},
		"Offer are both set":                     {Parts: app.Parts{hostsPart}, Agents: []controlplane.Agents{{Offer: agent.Offers(offer)}}},
		"watches Task of example.com/v1":         {Parts: app.Parts{controller.Define(sites, doNothing).Owns(tasks)}},
		"watches ConfigMap of v1":                {Parts: app.Parts{controller.Define(kind.ConfigMap, doNothing)}},
		"Owns: a kind is not defined":            {Parts: app.Parts{controller.Define(sites, doNothing).Owns(undefined)}},
		"needs the field Conditions":             {Parts: app.Parts{controller.Define(hosts, doNothing).WithReadyCondition()}},
		`controller "sites"`:                     {Parts: app.Parts{controller.Define(sites, doNothing), controller.Define(sites, doNothing)}},
		"CanRead(sites.example.com): the kind":   {Parts: app.Parts{reader}},
		"has no subresource log":                 {Parts: app.Parts{sites, reader.CanReadLogs(sites)}},
		"has no subresource reports":             {Parts: app.Parts{sites, reader.CanAccess(sites, "reports", "get")}},
		"want verbs":                             {Parts: app.Parts{sites, reader.CanAccess(sites, "status")}},
		`Role("reader") is listed twice`:         {Parts: app.Parts{sites, reader, reader}},
		"it permits nothing":                     {Parts: app.Parts{app.Role("idle")}},
		"that of a default role":                 {Parts: app.Parts{sites, app.Role("edit").CanEdit(sites)}},
		"want a name without":                    {Parts: app.Parts{sites, app.Role("a/b").CanEdit(sites)}},
		"want view, edit or admin":               {Parts: app.Parts{sites, reader.AggregateTo("viewer")}},
		"ForAgents(sites.example.com): it is no": {Parts: app.Parts{sites, reader.ForAgents(sites)}},
		"app_test.byPointer has the wrong":       {Parts: app.Parts{byPointer{}}},
		"wraps an app.Parts":                     {Parts: app.Parts{struct{ app.Parts }{}}},
		"it was registered":                      {Parts: app.Parts{hostsPart, unitsWithController{UnitsPart: tasksPart}}},
		"did you mean minimum?":                  {Parts: app.Parts{kind.Must(kind.Define[misspelledSpec, struct{}]("example.com/v1", "Typo"))}},
		"has Strategy.NeedsVersion":              {Parts: app.Parts{controller.Define(strictSites, doNothing), sites}},
		"leave it to one":                        {Parts: app.Parts{hostsPart, tasksPart, siteController, second}},
		"reader is also in Manifest": {
			Parts:    app.Parts{sites, reader},
			Manifest: "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: reader}}",
		},
	} {
		cfg.Listen = "127.0.0.1:0"
		_, err := controlplane.New(cfg)
		require.ErrorContains(t, err, want)
	}

	_, err := controlplane.New(controlplane.Config{Parts: app.Parts{nil, tasksPart, app.Role("idle")}})
	require.Len(t, strings.Split(err.Error(), "\n"), 3, "one line for each mistake: %v", err)
}

// execute runs a command of an application, and returns its output.
func execute(t *testing.T, parts app.Parts, args ...string) (string, error) {
	commands := cli.New(cli.App{Name: "test", Config: &controlplane.Config{Parts: parts}})
	var out bytes.Buffer
	commands.Root.SetOut(&out)
	commands.Root.SetErr(&out)
	commands.Root.SetArgs(args)
	cli.Finalize(commands.Root)
	err := commands.Root.ExecuteContext(t.Context())
	return out.String(), err
}

func TestTheAgentReportsMistakes(t *testing.T) {
	define := func(name string) app.Part {
		return app.Agents(hosts).WithFlags(func(f *flag.FlagSet, h *host) { f.Int64Var(&h.Status.CPUs, name, 0, "") })
	}
	processes := container.Runner(&container.Host{}, tasks, func(*task) container.Spec { return container.Spec{} })
	for want, parts := range map[string]app.Parts{
		"add WithRun or WithRunner":       {hostsPart, tasksPart},
		"choose one by WithAgents":        {hostsPart, app.Agents(builders), tasksPart.WithRun(succeed)},
		"run none of the units":           {hostsPart, tasksPart.WithAgents(builders).WithRun(succeed)},
		"already has the flag --name":     {define("name"), tasksPart.WithRun(succeed)},
		"already has the flag --config":   {define("config"), tasksPart.WithRun(succeed)},
		"call process.Main() of github.c": {hostsPart, tasksPart.WithRunner(processes)},
	} {
		_, err := execute(t, parts, "agent", "--data-dir", filepath.Join(t.TempDir(), "a"),
			"--join", "https://127.0.0.1:1", "--ca-hash", "sha256:"+strings.Repeat("0", 64), "--token", "abcdef.0123456789abcdef")
		require.ErrorContains(t, err, want)
	}
}

func TestPartsBringTheirCommandsAndFlags(t *testing.T) {
	parts := app.Parts{hostsPart, tasksPart.WithRun(succeed)}
	help, err := execute(t, parts, "--help")
	require.NoError(t, err)
	for _, command := range []string{"agent", "logs", "rollout", "drain"} {
		require.Contains(t, help, "\n  "+command+" ")
	}

	t.Setenv("KEELSON_CPUS", "12")
	h, cfg, checked := hosts.New(), controlplane.Config{Parts: parts}, errors.New("checked")
	commands := cli.New(cli.App{Config: &cfg, Agent: &agent.Config{Object: h, DataDir: t.TempDir()}})
	commands.Agent.PreRunE = func(*cobra.Command, []string) error { return checked }
	commands.Root.SetOut(io.Discard)
	commands.Root.SetErr(io.Discard)
	commands.Root.SetArgs([]string{"agent", "--join", "https://127.0.0.1:1", "--ca-hash", "sha256:" + strings.Repeat("0", 64)})
	require.ErrorIs(t, commands.Root.ExecuteContext(t.Context()), checked)
	require.EqualValues(t, 12, h.Status.CPUs)
}

func TestTheServersFlagsReachTheAgentsOfParts(t *testing.T) {
	cfg, checked := controlplane.Config{Parts: app.Parts{hostsPart, tasksPart}}, errors.New("checked")
	commands := cli.New(cli.App{Config: &cfg})
	commands.Server.PreRunE = func(*cobra.Command, []string) error { return checked }
	commands.Root.SetOut(io.Discard)
	commands.Root.SetErr(io.Discard)
	commands.Root.SetArgs([]string{"server", "--timeout=10m"})
	cli.Finalize(commands.Root)
	require.ErrorIs(t, commands.Root.ExecuteContext(t.Context()), checked)
	require.Equal(t, []controlplane.Agents{{Kind: hosts.Kind(), Timeout: 10 * time.Minute}}, cfg.Agents)
	_, err := controlplane.New(cfg)
	require.NoError(t, err)
}

func TestPartsBesideCRDs(t *testing.T) {
	const siteCRD = `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: sites.example.com}, spec: {
		group: example.com, scope: Namespaced, names: {kind: Site, plural: sites},
		versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}}`
	foreign := kind.Must(kind.Define[struct{}, struct{}]("other.example.org/v1", "Certificate"))
	owner := controller.Define(tasks, doNothing).Owns(sites, foreign)
	reader := app.Role("reader").CanRead(sites, foreign)
	manifest := strings.ReplaceAll(siteCRD, "\t", " ")

	_, err := keelson.New(keelson.Config{Parts: app.Parts{owner, reader}, Manifest: manifest})
	require.NoError(t, err)
	_, err = keelson.New(keelson.Config{Parts: app.Parts{owner, reader}})
	require.ErrorContains(t, err, "watches Site of example.com/v1")
	require.ErrorContains(t, err, "CanRead(sites.example.com)")
	_, err = keelson.New(keelson.Config{Parts: app.Parts{controller.Define(sites, doNothing)}, Manifest: manifest})
	require.ErrorContains(t, err, "also has a CRD in Manifest")
}
