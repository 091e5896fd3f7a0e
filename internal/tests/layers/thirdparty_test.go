package layers_test

// nowhere lists modules that must not be imported at all: Keelson replaces them.
var nowhere = []string{"k8s.io/apiserver", "k8s.io/kubernetes", "k8s.io/kubectl", "go.etcd.io/etcd/client", "go.etcd.io/etcd/server"}

// leaves lists heavy modules and the only packages that may import them.
var leaves = map[string][]string{
	"github.com/hashicorp/raft": {"store"},
	"go.etcd.io/bbolt":          {"store"},
	"go.etcd.io/etcd/api":       {"store/etcdapi", "controller/controllertest/assets"},
	"google.golang.org/grpc": {
		"store/etcdapi", "runtime", "kubelet", "controller/volumedriver", "internal/kubernetes/csivolume",
		"controller/controllertest/assets", "container",
	},
	"github.com/container-storage-interface": {"kubelet", "controller/volumedriver", "internal/kubernetes/csivolume"},
	"k8s.io/client-go":                       {"controller/controllertest/managertest", "apiserver/client/restconfig", "controller/fake"},
	"k8s.io/cri-api":                         {"runtime", "kubelet", "", "container", "internal/image", "internal/host/confinement"},
	"k8s.io/streaming":                       {"kubelet/streaming"},
	"github.com/moby/spdystream":             {"internal/conn/spdyclient"},
	"github.com/godbus/dbus":                 {"kubelet/internal/logind"},
	"github.com/spf13":                       {"cli"},
	"github.com/miekg/dns":                   {"proxy/dns"},
	"sigs.k8s.io/knftables":                  {"proxy/nftables", "proxy/networkpolicy", "kubelet/podnetwork"},
	"github.com/coreos/go-iptables":          {"proxy/iptables", "kubelet/podnetwork"},
	"github.com/moby/ipvs":                   {"proxy/ipvs"},
	"github.com/vishvananda/netlink":         {"proxy/ipvs", "proxy/nftables", "proxy/conntrack", "kubelet/podnetwork"},
	"github.com/coreos/go-oidc":              {"apiserver/authn/oidc"},
	"github.com/go-jose/go-jose":             {"apiserver/authn", "internal/unit/agents/unittoken", "internal/certs/logintoken"},
	"github.com/google/cel-go": {
		"apiserver/expr", "internal/kubernetes/device", "apiserver/crd", "apiserver/admission/review", "apiserver/admission/policy",
		"controller/controllertest/assets/internal/authnconfig",
	},
	"k8s.io/kube-openapi": {
		"apiserver/expr", "apiserver/openapi", "apiserver/wire", "apiserver/internal/fieldmanager", "apiserver/crd",
		"apiserver/admission/policy",
	},
}
