package layers_test

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const module = "github.com/keelson-dev/keelson"

// rule says what a package, and those below it that have no rule of their own, may import of this module.
type rule struct {
	pkg     string   // path inside the module; "" is the root package
	may     []string // packages; with "/..." also those below
	because string
}

var rules = []rule{
	{"internal/tests/layers", nil, "it checks the others"},
	{"internal/tests/testenv", nil, "a probe must not use the code under test"},
	{"internal/tests/testport", nil, "the tests of any package reserve ports"},
	{"internal/tests/teststream", []string{"internal/conn/memnet"}, "the tests of any decoder use it"},
	{"internal/conn/memnet", nil, "connections know nothing of what they carry"},
	{"internal/private", nil, "it holds the fields of any struct"},
	{"internal/ordered", nil, "a container for any values"},
	{"internal/syncmap", nil, "a container for any values"},
	{"internal/unitquota", []string{"apiserver/kind"}, "admission and the controller of quotas both import it"},
	{"internal/stack", nil, "it concerns the Go runtime alone"},
	{"internal/ttlcache", nil, "what is remembered is the business of who remembers it"},
	{"internal/kubernetes/featuregates", nil, "a table of Kubernetes' gates"},
	{"internal/memlimit", nil, "it reads the limits of the process"},
	{"apiserver/internal/apimetrics", []string{"internal/kubernetes/featuregates"}, "it is told what to count"},
	{"internal/tracing", nil, "it is told what to trace"},
	{"internal/profiling", nil, "its callers authorize"},
	{"internal/node/kubeletauth", []string{"apiserver/kind", "apiserver/client/...", "internal/trust", "internal/ttlcache"}, "it runs on any machine, and asks the API server"},
	{"apiserver/internal/gonames", []string{"apiserver/internal/laterfields"}, "a way to write values knows no kinds"},
	{"internal/kubernetes/servicecidr", nil, "a rule that the allocator and the controller share"},
	{"internal/seeded", nil, "pure functions of a seed or the clock"},
	{"apiserver/internal/laterfields", nil, "it compares any Go types with a table"},
	{"apiserver/internal/twins", nil, "a comparison of any Go values"},
	{"apiserver/internal/mismatch", nil, "it compares any JSON document with any Go type"},
	{"apiserver/internal/jsonvalue", nil, "any JSON value, whatever it describes"},
	{"apiserver/internal/objectmeta", []string{"apiserver/internal/jsonvalue"}, "metadata is the same for all kinds"},
	{"apiserver/internal/jsonpatch", []string{"apiserver/internal/footprint"}, "a patch of any JSON document"},
	{"apiserver/internal/footprint", nil, "an estimate for any document and Go type"},
	{"apiserver/internal/budget", nil, "it is told who needs how much memory"},
	{"apiserver/internal/heapsize", nil, "the size of any Go value"},
	{"internal/kubernetes/unknownfields", []string{"apiserver/kind"}, "both transports and the helpers above them import it"},
	{"internal/kubernetes/jsonpath", nil, "a path into any JSON document"},
	{"internal/tests/clockjump", nil, "it shifts a process's clock; only its tests know clusters"},
	{"internal/crontab", nil, "a schedule knows no kinds"},
	{"internal/indexes", nil, "arithmetic that knows neither pods nor units"},
	{"controller/internal/runpolicy", nil, "pure decisions about runs of any kind"},
	{"controller/cron", []string{
		"apiserver/admission", "apiserver/client", "apiserver/kind", "controller", "controller/internal/elapsed",
		"controller/internal/runpolicy", "internal/crontab",
	}, "an application that has schedules links no controller of pods"},
	{"apiserver/internal/protobuf", nil, "an encoding of any Go structs"},
	{"internal/kubernetes/csivolume", nil, "what drivers and claims are told of a volume, whoever tells it"},
	{"internal/conn/spdyclient", nil, "streams know nothing of what they carry"},
	{"internal/conn/membody", nil, "handlers and the server that calls them both import it"},
	{"internal/conn/urgent", nil, "it connects the gateway with the HTTPS client"},
	{"internal/conn/undecodable", []string{"apiserver/kind"}, "it connects the HTTPS client with those that follow a kind"},
	{"internal/conn/dialog", nil, "clients, servers and agents all import it"},
	{"internal/conn/duplex", nil, "clients, servers and agents all import it"},
	{"internal/conn/linger", []string{"internal/conn/duplex"}, "it closes connections, whatever they carry"},
	{"internal/conn/forwarding", nil, "every proxy imports it"},
	{"internal/conn/deadpeer", nil, "it sees only sockets"},
	{"internal/conn/streamlimit", nil, "it is told whose streams it counts"},
	{"internal/conn/streammemory", []string{"internal/memlimit"}, "members, gateways and machines all import it"},
	{"internal/conn/tunnel", []string{
		"internal/conn/streamlimit", "internal/conn/streammemory", "internal/conn/duplex", "internal/hostnet", "internal/rungroup",
	}, "agents import it, and link no store"},
	{"internal/files", nil, "a way to write files knows nothing of what is in them"},
	{"internal/yamlfile", nil, "a way to read files knows none of their formats"},
	{"internal/netsysctl", nil, "a setting of the kernel knows no cluster"},
	{"internal/cluster/backup", []string{"store", "internal/cluster/clusterpki", "internal/rungroup"}, "a backup holds a store, whatever is in it"},
	{"internal/tests/releases", nil, "it has only tests"},
	{"internal/tests/bugcorpus", nil, "it has only tests"},
	{"internal/tests/controllers", nil, "it has only tests"},
	{"internal/tests/outages", []string{"agent", "controlplane", "store", "internal/agentapi", "internal/conn/memnet"},
		"it runs whole members and agents"},
	{"internal/tests/sets", nil, "it has only tests"},
	{"internal/tests/volumes", nil, "it has only tests"},
	{"internal/release", nil, "it reads only the build information"},
	{"internal/cluster/membership", []string{"internal/conn/shares", "internal/hostnet", "store", "apiserver/kind", "apiserver/client", "apiserver/authn/...", "apiserver/wire", "internal/cluster/clusterpki", "internal/rungroup", "internal/trust"}, "a control plane joins before its API server exists"},
	{"internal/rungroup", nil, "it runs components without knowing what they are"},
	{"internal/origin", nil, "it has only values of contexts"},
	{"internal/hostnet", nil, "the machine's addresses do not depend on a cluster"},
	{"internal/kubernetes/embeddednet", []string{"internal/rungroup"}, "it reserves addresses and knows no API objects"},
	{"internal/cluster/clusterpki", []string{"store", "apiserver/authn/...", "internal/agentapi", "internal/certrotation", "internal/hostnet", "internal/rungroup", "internal/trust"}, "keys are needed before the API server starts"},
	{"internal/node/nodebootstrap", []string{"internal/agentapi", "internal/hostnet", "internal/conn/tunnel", "apiserver/kind", "apiserver/client/...", "apiserver/authn/pki", "controller", "controller/clusterinfo", "internal/certrotation", "internal/trust", "internal/rungroup"}, "a node knows the cluster only through HTTPS"},
	{"internal/cluster/structtags", []string{"apiserver/kind"}, "a control plane checks tags without linking package crd"},
	{"internal/cluster/systemobjects", []string{"store", "apiserver/kind", "apiserver/client/...", "apiserver/authz", "apiserver/builtin", "apiserver/wire", "controller", "controller/clusterinfo", "internal/cluster/clusterpki", "internal/hostnet", "internal/node/nodebootstrap", "internal/rungroup", "internal/trust"}, "built-in objects are written through a client, like any others"},
	{"internal/certrotation", []string{"internal/agentapi", "apiserver/kind", "apiserver/client"},
		"certificates are requested through any client"},
	{"internal/rollout", nil, "arithmetic that knows neither pods nor units"},
	{"internal/placement", []string{"apiserver/kind"}, "the scheduler and the pools of agents both import these types"},
	{"internal/cluster/matching", []string{"internal/cluster/membership", "agent", "apiserver/kind", "internal/agentapi"},
		"it compares needs with offers, and reads nothing"},
	{"internal/cluster/unitstate", []string{"agent", "internal/agentapi"}, "clients read states too, without linking the server"},
	{"internal/cluster/restart", []string{
		"agent", "apiserver/kind", "apiserver/client", "controller", "internal/agentapi", "internal/rollout",
	}, "it is a client of the API"},
	{"internal/cluster/unitset", []string{
		"internal/cluster/matching", "agent", "apiserver/kind", "apiserver/client", "controller", "internal/agentapi", "internal/rollout",
		"internal/indexes",
	},
		"a controller like any other, which links none of those for pods"},
	{"internal/agentapi", nil, "agents and control planes both import these names"},
	{"internal/cluster/agents/fleet", []string{
		"agent", "apiserver/client", "apiserver/kind", "controller", "internal/agentapi", "internal/cluster/unitset", "store",
		"internal/cluster/matching",
	}, "the parts share it, so it knows none of them"},
	{"internal/cluster/agents/liveness", []string{
		"agent", "apiserver/client", "apiserver/kind", "controller", "internal/agentapi", "internal/cluster/agents/fleet",
		"internal/rungroup", "store",
	}, "it knows units only through an interface"},
	{"internal/cluster/agents/avoidance", []string{
		"agent", "apiserver/client", "apiserver/kind", "controller", "internal/agentapi", "internal/cluster/agents/fleet", "scheduler",
	}, "it only reads units, and advises the scheduler"},
	{"internal/cluster/agents/lastingdata", []string{
		"agent", "apiserver/authn", "apiserver/client", "apiserver/kind", "controller", "internal/agentapi",
		"internal/cluster/agents/fleet", "internal/cluster/agents/liveness", "internal/conn/membody", "internal/rungroup", "store",
		"internal/cluster/membership", "internal/cluster/unitset",
	}, "it knows neither the scheduler nor claims"},
	{"internal/cluster/agents/restores", []string{
		"agent", "apiserver/client", "apiserver/kind", "controller", "internal/agentapi", "internal/cluster/agents/fleet",
		"internal/cluster/agents/lastingdata", "internal/cluster/matching", "internal/cluster/unitset", "internal/conn/membody", "store",
	}, "it places nothing, and only responds to agents"},
	{"internal/cluster/agents/claims", []string{
		"agent", "apiserver/admission", "apiserver/authn", "apiserver/client", "apiserver/kind", "controller", "internal/agentapi",
		"internal/cluster/agents/fleet", "internal/cluster/agents/lastingdata", "internal/cluster/unitset", "internal/conn/membody",
	}, "a claim is a write by its user"},
	{"internal/cluster/agents/unittoken", []string{
		"apiserver/authn/...", "apiserver/client", "apiserver/kind", "internal/agentapi", "internal/cluster/agents/fleet",
		"internal/cluster/unitstate",
	}, "a token depends only on a binding, its agent and the keys"},
	{"internal/cluster/agents/enrollment", []string{
		"agent", "apiserver/authn", "apiserver/client", "apiserver/kind", "controller/certificate", "internal/agentapi",
		"internal/cluster/agents/fleet",
	}, "it knows no units"},
	{"internal/cluster/agents", []string{
		"internal/cluster/agents/...",
		"internal/unitquota", "internal/cluster/membership", "internal/placement", "internal/cluster/matching", "internal/ttlcache",
		"internal/conn/shares", "apiserver/quota", "internal/conn/dialog", "internal/conn/membody", "internal/cluster/unitset", "agent",
		"store", "scheduler/plugins", "internal/rungroup", "internal/conn/duplex", "internal/conn/tunnel", "apiserver/kind",
		"apiserver/client", "apiserver/authn", "apiserver/authz", "apiserver/admission", "controller", "controller/certificate",
		"controller/clusterinfo", "scheduler", "internal/agentapi", "internal/logstream",
	}, "agents are supported through the extension points that applications have"},
	{"internal/conn/shares", []string{"internal/stack", "internal/conn/streamlimit", "apiserver/authn"},
		"it limits the clients of any HTTP server"},
	{"internal/trust", []string{"apiserver/authn"}, "agents import it, and must not link the store"},
	{"internal/cluster/storagequota", []string{"store"}, "it decides the quota, which the API server enforces"},
	{"internal/cluster/admissionchain", []string{"apiserver/authn", "apiserver/kind", "apiserver/admission"},
		"it knows plugins by name, so that a program links only its own"},
	{"internal/cluster", []string{"agent", "store", "apiserver/...", "controller/...", "scheduler", "internal/..."},
		"it never calls who calls it"},
	{"internal/kubernetes", []string{"internal/cluster/admissionchain", "apiserver/..."},
		"controllertest imports it, and must not link a whole cluster"},
	{"internal/proctree", []string{"internal/rungroup"}, "it knows processes, and nothing of the API"},
	{"internal/mask", nil, "it filters any stream of bytes"},
	{"internal/logstream", nil, "agents, members and clients share these formats"},
	{"agent/internal/unitlog", []string{"internal/logstream", "internal/agentapi", "internal/mask"}, "a log knows only its directory"},
	{"agent/internal/inputs", []string{"apiserver/kind", "apiserver/client", "controller", "internal/agentapi", "internal/rungroup"},
		"what a unit reads does not depend on how it is run"},
	{"agent", []string{
		"internal/logstream", "internal/mask",
		"internal/release", "internal/conn/streammemory", "internal/conn/tunnel", "agent/internal/...", "internal/proctree",
		"internal/conn/dialog", "controller", "internal/conn/duplex", "apiserver/kind", "apiserver/client", "internal/agentapi",
		"internal/certrotation", "internal/trust", "internal/hostnet", "internal/node/nodebootstrap", "internal/rungroup",
	}, "an agent knows the control plane only through HTTPS"},
	{"container", []string{
		"container/internal/...", "agent", "apiserver/kind", "apiserver/client", "runtime/...", "kubelet/probe", "kubelet/logs",
		"internal/confinement", "internal/mask",
		"kubelet/volume", "internal/agentapi", "internal/files", "internal/rungroup",
	}, "it runs on an agent's machine, and links neither a server nor the kubelet"},
	{"controlplane/backuptest", []string{"controlplane"}, "a suite for storages of backups"},
	{"controlplane", []string{"agent", "store", "apiserver/...", "controller/...", "scheduler/...", "internal/..."}, "it runs no pods: the root package adds those"},
	{"internal/image", []string{"internal/image/..."}, "the kubelet and the containers of units both import it"},
	{"container/internal/images", []string{"container/internal/shares", "internal/image/...", "runtime"},
		"it knows a runtime and a Secret, and no units"},
	{"container/internal/sandbox", []string{"internal/rungroup"}, "it knows the kernel, and neither a runtime nor units"},
	{"container/internal/shares", nil, "pulls and output both import it"},
	{"internal/node/podstate", nil, "pure decisions, which the kubelet and simulated nodes share"},
	{"internal/node/fakeprocess", nil, "the fake runtime and simulated nodes both import these types"},
	{"kubelet/internal/logind", nil, "a client of systemd-logind knows no pods"},
	{"internal/node/staticpod", []string{"apiserver/kind", "apiserver/authz", "apiserver/builtin"}, "it validates manifests as the API server does, which the kubelet must not link"},
	{"internal/kubernetes/schedsim", []string{"controller", "controller/cloud", "scheduler"}, "it connects two packages that must not import each other"},
	{"watch", nil, "the event log is the floor: the standard library is all it needs"},
	{"store", []string{"watch", "store/internal/...", "internal/release"}, "people import the store alone"},
	{"cli", []string{
		"internal/logstream", "internal/kubernetes/unknownfields",
		"internal/conn/duplex", "internal/node/nodebootstrap", "internal/rungroup", "cli/internal/...", "agent", "controlplane",
		"dashboard", "store", "apiserver/...", "controller", "scheduler", "internal/agentapi", "internal/adminapi", "internal/yamlfile",
		"internal/kubernetes/jsonpath", "internal/cluster/agents", "internal/cluster/restart",
	}, "a command line for orchestrators without pods"},
	{"cli/clustercli", []string{"", "cli/...", "agent", "apiserver/builtin", "dashboard", "kubelet/...", "proxy/...", "runtime/..."}, "it adds what needs the kubelet, which cli must not link"},
	{"internal/adminapi", []string{"internal/agentapi"}, "control planes and their command line both import these types"},
	{"store/internal/fault", nil, "kinds of errors stand below all that have them"},
	{"store/internal/wal", []string{"store/internal/fault", "store/internal/filesystem"}, "a log store knows nothing of what is stored, and the store brings it"},
	{"store/wal", []string{"store", "store/internal/wal"}, "the face of the log store that the store brings, in the store's terms"},
	{"store/etcdapi", []string{"store", "store/etcdapi/transport"}, "an API over a Store, whatever the Store is used for"},
	{"store/etcdapi/transport", nil, "a transport knows nothing of what it carries"},
	{"internal/workloop", nil, "a queue and its workers know nothing of their keys"},
	{"reconcile", []string{"internal/workloop"}, "a loop for any keys links neither Kubernetes nor the store"},
	{"reconcile/storeloop", []string{"reconcile", "store", "store/concurrency"}, "it connects two blocks through their public APIs"},
	{"store/concurrency", []string{"store"}, "locks know the store, and not who serves it"},
	{"store/storetest", []string{"store", "watch"}, "a suite for stores"},
	{"apiserver/packed", nil, "a way to store bytes knows no objects"},
	{"apiserver/kind", []string{"apiserver/internal/mismatch", "apiserver/internal/laterfields", "apiserver/internal/jsonvalue", "apiserver/internal/objectmeta", "apiserver/internal/twins", "apiserver/packed"}, "the leaf that servers, clients and controllers share"},
	{"apiserver/client", []string{"internal/conn/duplex", "internal/kubernetes/unknownfields", "apiserver/kind"},
		"the contract holds nothing of the server"},
	{"apiserver/client/stream", []string{"apiserver/client", "internal/conn/spdyclient"}, "the client's half of logs and exec"},
	{"apiserver/client/https", []string{
		"internal/conn/dialog", "internal/conn/duplex", "internal/conn/urgent", "internal/tracing",
		"apiserver/kind", "apiserver/client", "apiserver/client/stream", "internal/kubernetes/unknownfields",
	}, "a remote client links no server"},
	{"apiserver/client/restconfig", []string{"apiserver/authn", "apiserver/client/https", "internal/conn/memnet"}, "the adapter for client-go links no server"},
	{"apiserver/authn", []string{"internal/conn/forwarding", "internal/memlimit", "internal/ttlcache"}, "who somebody is does not depend on what they ask for"},
	{"apiserver/authn/pki", nil, "certificates know no cluster"},
	{"apiserver/authn/serviceaccount", []string{"internal/ttlcache", "apiserver/kind", "apiserver/client", "apiserver/authn"}, "tokens refer to objects, which any client can read"},
	{"apiserver/authn/bootstrap", []string{"apiserver/kind", "apiserver/client", "apiserver/authn"}, "tokens are Secrets, which any client can read"},
	{"apiserver/authn/oidc", []string{"apiserver/authn"}, "a provider knows no cluster"},
	{"apiserver/authn/webhook", []string{"internal/ttlcache", "apiserver/hook", "apiserver/authn"}, "the service is asked about tokens alone"},
	{"apiserver/authz", []string{"internal/ttlcache", "apiserver/hook", "apiserver/kind", "apiserver/client", "apiserver/authn"}, "a decision about attributes"},
	{"apiserver/audit", []string{"apiserver/kind", "apiserver/authn", "apiserver/authz"}, "a record of requests, whoever carries them"},
	{"apiserver/authz/guard", []string{"apiserver/internal/objectmeta", "apiserver/kind", "apiserver/client", "apiserver/authn", "apiserver/authz", "apiserver/admission"}, "plugins that see to what an authorizer can't"},
	{"apiserver/admission", []string{"apiserver/kind", "apiserver/client", "apiserver/authn", "apiserver/authz"}, "plugins see requests, not the server"},
	{"apiserver/quota", []string{"apiserver/kind", "internal/unitquota"},
		"what objects count for is the same for the server and for controllers"},
	{"apiserver/flow", []string{"internal/conn/shares", "apiserver/internal/gonames", "apiserver/kind", "apiserver/client", "apiserver/authn", "apiserver/authz", "apiserver/admission"}, "who is served first, whatever is served"},
	{"apiserver/table", []string{"apiserver/kind"}, "columns of an object"},
	{"apiserver/openapi", []string{"apiserver/kind"}, "schemas of a kind"},
	{"apiserver/fieldmanager", []string{"apiserver/internal/mismatch", "apiserver/internal/jsonvalue", "apiserver/internal/objectmeta", "apiserver/internal/twins", "apiserver/kind", "apiserver/openapi"}, "who manages the fields of one object"},
	{"apiserver/expr", []string{"apiserver/internal/footprint"}, "an expression language knows no objects"},
	{"apiserver/expr/device", []string{"apiserver/expr", "internal/ttlcache", "apiserver/internal/footprint"}, "what selects devices is the same for the server and for the scheduler"},
	{"apiserver/internal/hookbody", nil, "it decodes bytes"},
	{"internal/kubernetes/policyquirk", []string{"apiserver/kind", "apiserver/admission"},
		"the test kits turn it on, and the policy plugin consults it"},
	{"apiserver/hook", []string{"apiserver/internal/hookbody", "internal/tracing"}, "a way to the servers of others, whatever they are asked"},
	{"apiserver/admission/internal/patching", []string{"apiserver/internal/jsonpatch", "apiserver/kind"}, "patches of any kind of object"},
	{"apiserver/admission/review", []string{"apiserver/admission/internal/patching", "apiserver/kind", "apiserver/client", "apiserver/authn", "apiserver/authz", "apiserver/admission", "apiserver/expr"}, "requests as webhooks and policies see them"},
	{"apiserver/admission/webhook", []string{"apiserver/internal/hookbody", "apiserver/internal/apimetrics", "apiserver/kind", "apiserver/client", "apiserver/admission", "apiserver/admission/review", "apiserver/hook"}, "a plugin like any other; imported only by who assembles a server"},
	{"apiserver/admission/policy", []string{"internal/kubernetes/policyquirk", "apiserver/admission/internal/patching", "apiserver/kind", "apiserver/client", "apiserver/authn", "apiserver/authz", "apiserver/admission", "apiserver/admission/review", "apiserver/expr", "apiserver/fieldmanager", "apiserver/openapi"}, "a plugin like any other; imported only by who assembles a server"},
	{"apiserver/crd", []string{"apiserver/internal/hookbody", "internal/kubernetes/jsonpath", "apiserver/internal/jsonvalue", "apiserver/kind", "apiserver/client", "apiserver/expr", "apiserver/hook", "apiserver/internal/gonames", "apiserver/internal/protobuf", "apiserver/internal/footprint"}, "definitions become kinds; the server is told by who assembles it"},
	{"apiserver/nodeproxy", []string{"internal/conn/forwarding", "internal/conn/linger", "internal/conn/duplex", "apiserver/kind", "apiserver/client", "apiserver/client/stream", "apiserver/authn", "internal/conn/spdyclient"}, "a way to node agents"},
	{"apiserver/wire", []string{"internal/conn/forwarding", "internal/stack", "apiserver/internal/mismatch", "internal/conn/dialog", "internal/conn/membody", "internal/conn/linger", "internal/conn/shares", "internal/conn/duplex", "internal/tracing", "apiserver/internal/objectmeta", "internal/profiling", "internal/release", "apiserver/internal/apimetrics", "internal/ttlcache", "apiserver/packed", "apiserver/audit", "apiserver/kind", "apiserver/client", "apiserver/authn", "apiserver/authz", "apiserver/table", "apiserver/openapi", "apiserver/fieldmanager", "apiserver/flow", "apiserver/nodeproxy", "apiserver/internal/footprint", "apiserver/internal/budget", "internal/memlimit"}, "HTTP over the client contract; it never sees the server"},
	{"apiserver/builtin", []string{"apiserver/kind", "apiserver/client", "apiserver/admission", "apiserver/authn", "apiserver/authz", "apiserver/expr", "apiserver/expr/device", "apiserver/hook", "apiserver/quota", "internal/crontab", "apiserver/internal/footprint", "apiserver/internal/gonames", "internal/kubernetes/jsonpath", "internal/kubernetes/servicecidr", "apiserver/internal/twins"}, "behaviour of kinds; imported only by who assembles a server"},
	{"apiserver", []string{"internal/conn/duplex", "internal/conn/shares", "apiserver/internal/mismatch", "internal/conn/dialog", "internal/conn/membody", "internal/memlimit", "apiserver/internal/heapsize", "internal/agentapi", "internal/tracing", "apiserver/internal/jsonvalue", "apiserver/internal/objectmeta", "internal/seeded", "internal/ttlcache", "apiserver/internal/jsonpatch", "apiserver/internal/twins", "apiserver/packed", "apiserver/audit", "watch", "store", "apiserver/kind", "apiserver/client", "apiserver/authn/...", "apiserver/authn", "apiserver/authz", "apiserver/admission", "apiserver/fieldmanager", "apiserver/flow", "apiserver/wire", "apiserver/nodeproxy", "apiserver/internal/footprint", "apiserver/internal/budget"}, "resources over the store; behaviour of kinds is passed in"},
	{"controller", []string{
		"internal/unitquota", "internal/indexes", "internal/rollout", "internal/tracing", "internal/seeded", "watch", "apiserver/kind",
		"apiserver/client", "apiserver/quota", "apiserver/usage/metrics", "controller", "controller/internal/elapsed", "internal/crontab",
		"internal/kubernetes/servicecidr", "internal/workloop", "controller/internal/runpolicy", "internal/kubernetes/unknownfields",
	}, "all that controllers know of the cluster is a client.Client"},
	{"controller/volumedriver", []string{"apiserver/kind", "apiserver/client", "controller", "internal/kubernetes/csivolume"}, "it speaks to drivers of volumes, and no other controller links them"},
	{"controller/controllertest/assets", []string{"internal/kubernetes", "internal/kubernetes/policyquirk", "", "apiserver/...", "controller/...", "store", "store/etcdapi", "store/etcdapi/transport", "internal/conn/memnet", "internal/trust", "internal/kubernetes/featuregates", "internal/release"}, "programs that whole clusters and stores are made of"},
	{"controller/controllertest/internal/explore", []string{
		"apiserver/kind", "apiserver/client", "apiserver/admission", "apiserver/authn", "internal/seeded",
		"controller/controllertest/internal/...",
	}, "it sees any control plane through a client and an admission plugin"},
	{"controller/controllertest/internal/manifests", []string{"apiserver/kind", "internal/yamlfile"}, "it reads files without a server"},
	{"controller/controllertest/internal/reconciles", nil, "it knows a manager only by its log"},
	{"controller/controllertest/internal/role", []string{"apiserver/authz", "controller/controllertest/internal/manifests"},
		"it compares requests with files, without a server"},
	{"controller/controllertest/internal/vary", []string{"apiserver/kind", "apiserver/openapi"}, "a pure function of a schema"},
	{"controller/controllertest/internal/gated", []string{"apiserver/kind", "apiserver/client", "apiserver/admission", "apiserver/expr", "apiserver/expr/device", "internal/kubernetes/featuregates"}, "it wraps the strategies of any kinds"},
	{"controller/controllertest/internal/runaway", []string{"apiserver/kind", "apiserver/client", "apiserver/admission"}, "an admission plugin for control planes in tests"},
	{"apiserver/aggregation", []string{"internal/conn/forwarding", "internal/conn/linger", "apiserver/internal/protobuf", "apiserver/kind", "apiserver/client", "apiserver/authn", "apiserver/nodeproxy", "apiserver/wire"}, "other servers beside any front; the server is told by who assembles it"},
	{"apiserver/usage/metrics", []string{"apiserver/kind"}, "kinds that are read through any client"},
	{"apiserver/usage", []string{"apiserver/kind", "apiserver/client", "apiserver/authn", "apiserver/wire", "apiserver/usage/metrics"}, "an API server of its own, over what node agents say"},
	{"scheduler", []string{"internal/stack", "internal/placement", "internal/tracing", "controller", "apiserver/kind", "apiserver/client", "apiserver/quota", "apiserver/expr/device", "scheduler/..."}, "the scheduler runs on any machine, over any client"},
	{"scheduler/devices", []string{"controller", "apiserver/expr/device"}, "a choice among objects, by their selectors; it asks nobody"},
	{"kubelet", []string{"internal/node/podstate", "internal/image/...", "internal/conn/linger", "internal/memlimit", "internal/profiling", "controller", "apiserver/kind", "apiserver/client", "runtime", "kubelet/...", "internal/netsysctl", "internal/certrotation", "internal/kubernetes/csivolume", "kubelet/internal/logind", "internal/conn/memnet"}, "the node agent runs on any machine, over any client"},
	{"proxy", []string{"internal/conn/forwarding", "internal/conn/linger", "controller", "apiserver/kind", "apiserver/client", "proxy/...", "internal/hostnet", "internal/netsysctl"}, "the proxy runs on any machine, over any client"},
	{"proxy/unitproxy", []string{
		"agent", "apiserver/kind", "apiserver/client", "controller", "proxy", "internal/agentapi", "internal/rungroup",
	},
		"it joins units with dataplanes, so that neither links the other"},
	{"dashboard", []string{
		"agent", "internal/agentapi", "apiserver/kind", "apiserver/client", "apiserver/authn", "controller", "scheduler",
	}, "it reads through any API handler, as the viewer"},
	{"gateway", []string{
		"internal/conn/streamlimit", "internal/conn/streammemory", "internal/conn/urgent", "internal/conn/forwarding",
		"agent", "apiserver/kind", "apiserver/client", "internal/agentapi", "internal/conn/duplex", "internal/rungroup",
		"internal/cluster/unitstate", "internal/syncmap",
	}, "it runs on any machine, over any client"},
	{"logging", nil, "an adapter between two loggers"},
	{"runtime", []string{"internal/conn/duplex", "runtime/...", "internal/conn/spdyclient", "internal/confinement", "internal/rungroup"},
		"container runtimes know nothing of clusters"},
	{"runtime/internal/crilog", []string{"kubelet/logs"}, "it shares the parser of CRI's log format, and nothing else of the kubelet"},
	{"internal/confinement", nil, "units and single commands both import it"},
	{"", []string{
		"agent", "controlplane", "watch", "store", "store/etcdapi", "store/etcdapi/transport", "apiserver/...", "controller/...",
		"scheduler/...", "kubelet/...", "proxy/...", "runtime/...", "internal/...",
	}, "the root assembles everything"},
	{"examples", []string{
		"container", "gateway", "", "agent", "cli", "cli/clustercli", "controlplane", "dashboard", "logging", "watch", "store/...",
		"apiserver/...", "controller/...", "scheduler/...", "kubelet/...", "proxy/...", "runtime/...", "reconcile/...", "examples/...",
	}, "examples use only what users can"},
}

// nowhere lists modules that must not be imported at all: Keelson replaces them.
var nowhere = []string{"k8s.io/apiserver", "k8s.io/kubernetes", "k8s.io/kubectl", "sigs.k8s.io/controller-runtime", "go.etcd.io/etcd/client", "go.etcd.io/etcd/server"}

// leaves lists heavy modules and the only packages that may import them.
var leaves = map[string][]string{
	"github.com/hashicorp/raft":              {"store"},
	"go.etcd.io/bbolt":                       {"store"},
	"go.etcd.io/etcd/api":                    {"store/etcdapi", "controller/controllertest/assets"},
	"google.golang.org/grpc":                 {"store/etcdapi", "runtime", "kubelet", "controller/volumedriver", "internal/kubernetes/csivolume", "controller/controllertest/assets", "container"},
	"github.com/container-storage-interface": {"kubelet", "controller/volumedriver", "internal/kubernetes/csivolume"},
	"k8s.io/client-go":                       {"controller/controllertest/managertest", "apiserver/client/restconfig"},
	"k8s.io/cri-api":                         {"runtime", "kubelet", "", "container", "internal/image", "internal/confinement"},
	"k8s.io/streaming":                       {"kubelet/streaming"},
	"github.com/moby/spdystream":             {"internal/conn/spdyclient"},
	"github.com/godbus/dbus":                 {"kubelet/internal/logind"},
	"github.com/spf13":                       {"cli"},
	"github.com/miekg/dns":                   {"proxy/dns"},
	"sigs.k8s.io/knftables":                  {"proxy/nftables", "proxy/networkpolicy", "kubelet/podnetwork"},
	"github.com/coreos/go-iptables":          {"proxy/iptables", "kubelet/podnetwork"},
	"github.com/moby/ipvs":                   {"proxy/ipvs"},
	"github.com/vishvananda/netlink":         {"proxy/ipvs", "proxy/nftables", "proxy/conntrack", "kubelet/podnetwork"},
	"github.com/go-jose/go-jose":             {"apiserver/authn", "internal/cluster/agents/unittoken"},
	"github.com/google/cel-go":               {"apiserver/expr", "apiserver/crd", "apiserver/admission/review", "apiserver/admission/policy", "controller/controllertest/assets/internal/authnconfig"},
	"k8s.io/kube-openapi":                    {"apiserver/expr", "apiserver/openapi", "apiserver/wire", "apiserver/fieldmanager", "apiserver/crd", "apiserver/admission/policy"},
}

// imported is one import of one package.
type imported struct {
	pkg, path string
	test      bool // in a _test.go file
}

func TestImports(t *testing.T) {
	all := imports(t, "../../..")
	require.NotEmpty(t, all)
	for _, imp := range all {
		checkOurs(t, imp)
		checkTheirs(t, imp)
	}
}

func TestEveryPackageHasADoc(t *testing.T) {
	for _, pkg := range packages(t, "../../..") {
		if strings.HasPrefix(pkg, "examples") {
			continue // programs say what they are for in main.go
		}
		require.FileExists(t, filepath.Join("../../..", pkg, "doc.go"), "every package starts with what it is for")
	}
}

func TestRulesMatter(t *testing.T) {
	r, ok := ruleFor("scheduler/plugins")
	require.True(t, ok)
	require.False(t, r.allows("apiserver"), "a rule that allows everything checks nothing")
	require.True(t, r.allows("scheduler"))
}

func checkOurs(t *testing.T, imp imported) {
	target, ok := strings.CutPrefix(imp.path, module)
	if !ok {
		return
	}
	target = strings.TrimPrefix(target, "/")
	if imp.test || strings.HasSuffix(imp.pkg, "test") {
		return // tests and ...test packages are leaves: they may import anything
	}
	if strings.HasSuffix(target, "test") && !slices.Contains([]string{"examples/simulate", "controller/controllertest/assets"}, imp.pkg) { // these are for tests, too
		t.Errorf("%q imports %q: ...test packages are for tests", imp.pkg, target)
	}
	r, ok := ruleFor(imp.pkg)
	if !ok {
		t.Errorf("package %q has no rule: add it to internal/tests/layers with a reason", imp.pkg)
		return
	}
	if target == "internal/files" && !under(imp.pkg, "examples") {
		return // the one way to write and remove files
	}
	if target == "internal/cluster/unitstate" && r.allows("agent") && !under(imp.pkg, "examples") {
		return // the one way to read the state of a unit
	}
	if target == "internal/private" && !under(imp.pkg, "examples") {
		return // the one way to keep a field out of the API
	}
	if (target == "internal/ordered" || target == "internal/syncmap") && !under(imp.pkg, "examples") {
		return // the one way to keep these containers from being compiled in every importer
	}
	if target == "internal/conn/undecodable" && !under(imp.pkg, "examples") {
		return // the one way to get past an object that cannot be decoded
	}
	if target == "internal/origin" && !under(imp.pkg, "examples") {
		return // the one way to say why a request is made
	}
	if target == "internal/yamlfile" && !under(imp.pkg, "examples") {
		return // the one way to read what people write
	}
	if !r.allows(target) {
		t.Errorf("%q must not import %q: %s", imp.pkg, target, r.because)
	}
}

func checkTheirs(t *testing.T, imp imported) {
	for _, m := range nowhere {
		if under(imp.path, m) {
			t.Errorf("%q imports %q: it belongs in a nested module (bench, compat), never in the library's go.mod", imp.pkg, imp.path)
		}
	}
	if imp.test {
		return
	}
	for m, homes := range leaves {
		// raft-boltdb begins with raft's name: a plain prefix covers both.
		if !strings.HasPrefix(imp.path, m) {
			continue
		}
		if !slices.ContainsFunc(homes, func(h string) bool { return imp.pkg == h || h != "" && under(imp.pkg, h) }) && !strings.HasPrefix(imp.pkg, "examples") {
			t.Errorf("%q imports %q: heavy dependencies live in %q only, so that other packages stay light", imp.pkg, imp.path, homes)
		}
	}
}

// ruleFor finds the rule of the longest path that covers pkg.
func ruleFor(pkg string) (rule, bool) {
	best, found := rule{}, false
	for _, r := range rules {
		if (r.pkg == pkg || r.pkg != "" && under(pkg, r.pkg)) && (!found || len(r.pkg) > len(best.pkg)) {
			best, found = r, true
		}
	}
	return best, found
}

func (r rule) allows(target string) bool {
	return slices.ContainsFunc(r.may, func(m string) bool {
		if base, ok := strings.CutSuffix(m, "/..."); ok {
			return under(target, base)
		}
		return target == m
	}) || r.pkg != "" && target == r.pkg
}

func under(p, base string) bool { return p == base || strings.HasPrefix(p, base+"/") }

func packages(t *testing.T, root string) []string {
	var out []string
	for _, imp := range imports(t, root) {
		if !slices.Contains(out, imp.pkg) {
			out = append(out, imp.pkg)
		}
	}
	return out
}

func imports(t *testing.T, root string) []imported {
	t.Helper()
	var out []imported
	err := filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, file)
		if err != nil {
			return err
		}
		if d.IsDir() {
			if rel != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "testdata" || nestedModule(file)) {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(file, ".go") {
			return nil
		}
		f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		pkg := path.Dir(filepath.ToSlash(rel))
		if pkg == "." {
			pkg = ""
		}
		for _, s := range f.Imports {
			p, err := strconv.Unquote(s.Path.Value)
			if err != nil {
				return err
			}
			out = append(out, imported{pkg, p, strings.HasSuffix(file, "_test.go")})
		}
		return nil
	})
	require.NoError(t, err)
	return out
}

func nestedModule(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}
