# Cilium, from its Helm chart, is the pod network of both machines over VXLAN and enforces a NetworkPolicy. Keelson allocates the nodes' pod CIDRs and
# serves Services and DNS. The image has Debian's clang and iptables, and no Envoy, Hubble or health endpoint.
#
# The machines share this kernel, so the values keep Cilium to their namespaces: it sees only the sysctls of net, gets no cgroup to attach programs to,
# and has neither SYS_MODULE nor SYS_RESOURCE, which many sandboxes lack.
# shellcheck shell=bash disable=SC2034,SC2154 # shares variables with ./run

version=1.20.5
packages=(clang-19 iptables)
node_flags=(--services --pod-cidr 10.244.0.0/16)

build() {
	local flags=(-tags 'osusergo,ipam_provider_operator' -ldflags "-s -w -X 'github.com/cilium/cilium/pkg/version.ciliumVersion=$version none none'")
	module github.com/cilium/cilium@v$version
	compile cilium-agent ./daemon "${flags[@]}"
	compile cilium-dbg ./cilium-dbg "${flags[@]}"
	compile cilium-cni ./plugins/cilium-cni "${flags[@]}"
	compile cilium-operator-generic ./operator "${flags[@]}"
}

images() {
	local root=$work/agent
	busybox_root agent
	add_programs agent clang-19 {iptables,ip6tables}{,-restore,-save}
	mv "$root/usr/bin/clang-19" "$root/usr/lib/llvm-19/bin/clang" # it finds its library from there
	ln -s /usr/lib/llvm-19/bin/clang "$root/usr/bin"
	(cd / && tar -c usr/lib/*-linux-gnu/xtables) | tar -xC "$root"
	ln -s /run "$root/var/run"
	install cilium-agent cilium-dbg "$root/usr/bin"
	install -Dt "$root/opt/cni/bin" cilium-cni
	install source/images/cilium/init-container.sh source/plugins/cilium-cni/{install-plugin,cni-uninstall}.sh "$root"
	mkdir -p "$root/var/lib/cilium"
	cp -r source/bpf "$root/var/lib/cilium"
	image agent '{}' cilium/cilium:v$version
	install -Dt "$work/operator/usr/bin" cilium-operator-generic
	image operator '{}' cilium/operator-generic:v$version
}

# prepare MACHINE lets it have a BPF file system of its own, and the /lib/modules that the runtime would otherwise create on this machine.
prepare() {
	inside "$1" sh -ec '
		! mountpoint -q /sys/fs/bpf || umount /sys/fs/bpf
		mkdir -p /run/lib/modules
		mount -t overlay -o lowerdir=/run/lib:/usr/lib overlay /usr/lib'
}

install_chart() {
	helm install cilium source/install/kubernetes/cilium -n kube-system -f - <<-END
		image: {useDigest: false}
		operator: {replicas: 1, image: {useDigest: false}}
		ipam: {mode: kubernetes}
		hubble: {enabled: false}
		envoy: {enabled: false}
		l7Proxy: false
		endpointHealthChecking: {enabled: false}
		sysctlfix: {enabled: false}
		cgroup: {autoMount: {enabled: false}, hostRoot: /run/no-cgroup}
		extraArgs: [--procfs=/net-only]
		extraHostPathMounts: [{name: net-only, hostPath: /proc/sys/net, mountPath: /net-only/sys/net, readOnly: false}]
		securityContext:
		  capabilities:
		    ciliumAgent: [CHOWN, KILL, NET_ADMIN, NET_RAW, IPC_LOCK, SYS_ADMIN, DAC_OVERRIDE, FOWNER, SETGID, SETUID, SYSLOG]
		    cleanCiliumState: [NET_ADMIN, SYS_ADMIN]
	END
}

pod() { # MACHINE NAME: serves its name
	k run "$2" --image busybox --overrides "{\"spec\": {\"nodeName\": \"$system-$1\", \"terminationGracePeriodSeconds\": 1}}" --command -- \
		sh -c 'hostname >/tmp/index.html; exec httpd -f -h /tmp' >/dev/null
}

admit() { # POD: the only one that may reach the server
	k apply -f - >/dev/null <<-END
		apiVersion: networking.k8s.io/v1
		kind: NetworkPolicy
		metadata: {name: server}
		spec:
		  podSelector: {matchLabels: {run: server}}
		  ingress: [{from: [{podSelector: {matchLabels: {run: $1}}}], ports: [{port: 80}]}]
	END
}

address() { k get pod "$1" -o 'jsonpath={.status.podIP}'; }
fetch() { k exec "$1" -- sh -c "timeout 5 wget -qO- http://$2 || echo status \$?"; } # POD HOST
reaches() { says '^server$' fetch "$@"; }
dropped() { says '^status 143$' fetch "$1" "$(address server)"; } # a timeout, not a refusal
only() { reaches "$1" server && dropped "$2" && reaches "$1" server; }
nodes() { k wait nodes --all --for "condition=Ready=$1" --timeout 1s; }
agents() { k -n kube-system wait daemonset/cilium --for 'jsonpath={.status.numberReady}=2' --timeout 1s; }
agent_containers() { k -n kube-system get pods -l k8s-app=cilium -o 'jsonpath={..containerID}'; }
global_sysctls() { sysctl kernel.unprivileged_bpf_disabled kernel.timer_migration; }

check() {
	local sysctls containers
	sysctls=$(global_sysctls)
	prepare k1
	prepare k2
	holds "without a pod network, the nodes are not ready" nodes False
	pod k2 server
	pod k2 canceled
	holds "a pod waits for the network" says NetworkNotReady k events --for pod/canceled
	holds "and can be deleted meanwhile" k delete pod canceled --ignore-not-found --timeout 10s
	install_chart >/dev/null
	PATIENCE=600 holds "Cilium's agent is ready on both machines" agents
	holds "the nodes are ready" nodes True
	pod k1 friend
	pod k1 stranger
	k expose pod server --port 80 --type NodePort --overrides '{"spec": {"externalTrafficPolicy": "Local"}}' >/dev/null
	PATIENCE=600 holds "three pods run" k wait pods --all --for condition=Ready --timeout 1s # each agent compiles its datapath first
	holds "Cilium manages them" k get ciliumendpoints server friend stranger
	holds "a pod on k1 reaches one on k2 by its IP address" reaches stranger "$(address server)"
	holds "and by its Service's name" reaches stranger server
	holds "and by k1's node port, which externalTrafficPolicy closes to all but pods" \
		reaches stranger "10.99.0.1:$(k get service server -o 'jsonpath={..nodePort}')"
	admit friend
	holds "a NetworkPolicy admits one client and blocks another" only friend stranger

	containers=$(agent_containers)
	restart_keelson
	holds "the policy still holds" only friend stranger
	pod k1 newcomer
	holds "a new pod is blocked" dropped newcomer
	admit newcomer
	holds "a change of the policy admits it and blocks the first client" only newcomer friend
	k delete networkpolicy server >/dev/null
	holds "without the policy, the other client is admitted again" reaches stranger server
	holds "the agents have kept running" test "$(agent_containers)" = "$containers"
	holds "the pods are deleted" k delete pods --all --timeout 30s
	holds "Cilium is uninstalled" helm uninstall cilium -n kube-system --ignore-not-found --cascade foreground --wait --timeout 100s
	PATIENCE=0 holds "the kernel's global sysctls are unchanged" test "$(global_sysctls)" = "$sysctls"
}
