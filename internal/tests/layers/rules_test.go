package layers_test

// A layer is one of the three that docs/architecture.md draws. No package imports one of a higher layer.
type layer int

const (
	blocks       layer = iota // the building blocks, and the internal packages that they share
	orchestrator              // control planes, agents and gateways for an application's own kinds
	kubernetes                // clusters with pods, and the programs and tests that may use everything
)

// layers assigns a package, and those below it, to a layer. The longest path counts, and all other packages are blocks.
var layers = map[string]layer{
	"agent":                       orchestrator,
	"app":                         orchestrator,
	"cli":                         orchestrator,
	"container":                   orchestrator,
	"controlplane":                orchestrator,
	"dashboard":                   orchestrator,
	"gateway":                     orchestrator,
	"proxy/unitproxy":             orchestrator,
	"internal/assembly":           orchestrator,
	"internal/certs/certrotation": orchestrator,
	"internal/node/nodebootstrap": orchestrator,
	"internal/plane":              orchestrator,
	"internal/unit":               orchestrator,

	"controller/controllertest/agenttest": orchestrator,

	"":               kubernetes, // only the root package itself
	"cli/clustercli": kubernetes,
	"examples":       kubernetes,
	"internal/tests": kubernetes,

	"controller/controllertest/assets":      kubernetes,
	"controller/controllertest/managertest": kubernetes,
}

// A rule lists the public packages that a package may link, directly or not, apart from those below it.
type rule struct {
	may     []string // a path that ends in "/..." includes the packages below it
	because string
}

// apiClient is what it takes to be a client of the API and to run a controller.
var apiClient = []string{"apiserver/client/...", "apiserver/kind", "apiserver/packed", "controller"}

// rules keep each block usable without the others. A rule also applies to the packages below it that have none of their own.
var rules = map[string]rule{
	"logging":             {nil, "it adapts one logger to another"},
	"watch":               {nil, "the event log knows nothing of what it carries"},
	"store":               {[]string{"watch"}, "applications import the store alone"},
	"reconcile":           {nil, "a loop for any keys needs neither Kubernetes nor the store"},
	"reconcile/storeloop": {[]string{"reconcile", "store/...", "watch"}, "it connects two blocks"},

	"apiserver":        {[]string{"store", "watch"}, "controllers and nodes are its clients"},
	"apiserver/kind":   {[]string{"apiserver/packed"}, "servers, clients and controllers share it"},
	"apiserver/client": {[]string{"apiserver/kind", "apiserver/packed", "apiserver/authn"}, "a client links no server"},

	"controller": {
		append([]string{"apiserver/quota", "apiserver/usage/metrics", "apiserver/admission", "apiserver/authn", "apiserver/authz",
			"apiserver/hook", "apiserver/expr"}, apiClient...),
		"a controller knows the cluster only as a client.Client",
	},
	"controller/fake": {[]string{"apiserver/...", "store", "watch"}, "it is an API server without controllers"},
	"scheduler":       {append([]string{"apiserver/expr"}, apiClient...), "the scheduler runs on any machine, over any client"},
	"kubelet":         {append([]string{"runtime"}, apiClient...), "the kubelet runs on any machine, over any client"},
	"proxy":           {apiClient, "the proxy runs on any machine, over any client"},
	"runtime":         {[]string{"kubelet/logs"}, "a container runtime knows nothing of clusters"},
}

// standalone are the packages that import nothing of this module, each with the reason.
var standalone = map[string]string{
	"internal/tests/testenv":         "a probe must not use the code under test",
	"internal/unit/proctree/standby": "it is initialized before package os",
	"internal/unit/unitstate":        "the agent, the control plane and their clients all import the model",
}
