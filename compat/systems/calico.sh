# Calico, from its own manifest, connects pods with VXLAN and enforces NetworkPolicies. Keelson does neither, and provides Services.
# shellcheck shell=bash disable=SC2034,SC2154 # shares variables with ./run

inputs=(calico-vxlan.yaml filesystem calico-node calico install kube-controllers check-status wrapper)
published="github.com/projectcalico/calico v3.32.1 has manifests/calico-vxlan.yaml and node/filesystem. The images in that manifest have
the programs, but calico-node must be a statically linked one."
packages=(conntrack ipset iptables)

pod_cidr=10.201.0.0/16 # neither Calico's default nor Keelson's
control_plane_flags=(--pod-cidr "$pod_cidr")
node_flags=(--services --pod-cidr "$pod_cidr")

download() { unpack runit; }

images() {
	busybox_root node
	PATH=$PWD/debian/usr/bin:$PATH add_programs node runsv runsvdir sv conntrack ip ipset nft ip{,6}tables{,-legacy,-nft}{,-save,-restore}
	(cd / && tar -c usr/lib/*-linux-gnu/xtables etc/protocols) | tar -xC "$work/node" # what iptables loads
	add_libraries node /usr/lib/*-linux-gnu/xtables/*.so
	cp -r filesystem/* "$work/node"
	cp calico-node "$work/node/bin"
	ln -s /bin/which "$work/node/usr/bin"
	# A statically linked Felix has no libbpf, and panics if it looks for BPF programs to remove.
	image node '{"Cmd": ["start_runit"],
		"Env": ["SVDIR=/etc/service/enabled", "FELIX_USAGEREPORTINGENABLED=false", "FELIX_DebugSkipCTLBCleanup=true"]}' calico/node:v3.32.1

	mkdir -p "$work/cni/opt/cni/bin"
	cp calico install "$work/cni/opt/cni/bin"
	ln "$work/cni/opt/cni/bin/"{calico,calico-ipam}
	image cni '{}' calico/cni:v3.32.1

	mkdir -p "$work"/controllers/{usr/bin,status}
	cp kube-controllers check-status wrapper "$work/controllers/usr/bin"
	chmod 777 "$work/controllers/status"
	image controllers '{"Entrypoint": ["/usr/bin/wrapper", "/usr/bin/kube-controllers"], "User": "999"}' calico/kube-controllers:v3.32.1
}

# shellcheck disable=SC2016 # the pod expands the variable
pod() { # MACHINE NAME: answers each request with the address that it came from
	k run "$2" --image busybox --overrides "{\"spec\": {\"nodeName\": \"$system-$1\"}}" --command -- sh -c '
		mkdir /tmp/cgi-bin
		printf "#!/bin/sh\necho; echo \$REMOTE_ADDR" >/tmp/cgi-bin/index.cgi
		chmod +x /tmp/cgi-bin/index.cgi
		exec httpd -f -p 0.0.0.0:80 -h /tmp' >/dev/null
	holds "the pod $2 is ready on $1" k wait "pod/$2" --for condition=Ready --timeout 1s
}

address() { k get pod "$1" -o 'jsonpath={.status.podIP}'; }
reaches() { says "^$(address "$1")\$" k exec "$1" -- timeout 3 wget -qO- "http://$2"; } # POD HOST: and keeps its own address

# dropped POD HOST succeeds if the request times out. Any other failure, such as that of kubectl, does not count.
dropped() { says '^143$' k exec "$1" -- bash -c "timeout 3 wget -qO- http://$2; echo \$?"; }

received() { ip -n "$1" -s -j link show vxlan.calico | jq '.[0].stats64.rx.packets'; } # MACHINE

tunneled() { # POD HOST: both machines receive packets from the tunnel
	local k1 k2
	k1=$(received k1) && k2=$(received k2) && reaches "$@" && (($(received k1) > k1 && $(received k2) > k2))
}

egress() { # PEERS: all that the pod stranger may reach
	k apply -f - >/dev/null <<-END
		apiVersion: networking.k8s.io/v1
		kind: NetworkPolicy
		metadata: {name: stranger}
		spec: {podSelector: {matchLabels: {run: stranger}}, policyTypes: [Egress], egress: [{to: [$1]}]}
	END
}

allocated() { k get ipamblocks -o json | jq --arg pod "$1" 'any(.items[].spec.attributes[]?; .secondary.pod == $pod)'; }
has_block() { k get ipamblocks -o json | jq --arg host "host:$system-$1" 'any(.items[]; .spec.affinity == $host)'; } # MACHINE
rolled_out() { k -n kube-system rollout status "$1" --timeout 1s; }

check() {
	local server port
	holds "without Calico, no node is ready" k wait nodes --all --for condition=Ready=false --timeout 1s
	k apply -f calico-vxlan.yaml >/dev/null
	PATIENCE=300 holds "calico-node is ready on both nodes" \
		k -n kube-system wait daemonset/calico-node --for 'jsonpath={.status.numberReady}=2' --timeout 1s
	holds "calico-kube-controllers is ready" rolled_out deployment/calico-kube-controllers
	holds "the IP pool is the cluster's pod CIDR" says "^$pod_cidr\$" k get ippools -o 'jsonpath={.items[*].spec.cidr}'
	# The manifest's mode, CrossSubnet, would route between these machines without the tunnel.
	k patch ippool default-ipv4-ippool --type merge -p '{"spec": {"vxlanMode": "Always"}}' >/dev/null

	pod k2 server
	pod k1 friend
	pod k1 stranger
	server=$(address server)
	k expose pod server --port 80 --type NodePort >/dev/null
	port=$(k get service server -o 'jsonpath={.spec.ports[0].nodePort}')
	holds "a pod reaches one on the other node through vxlan.calico" tunneled friend "$server"
	holds "it also does so through a Service, by name" tunneled stranger server
	holds "the other node's NodePort leads to the pod" on k2 curl -sSf -m 3 --noproxy '*' "http://10.99.0.1:$port"

	k create -f - >/dev/null <<-END
		apiVersion: networking.k8s.io/v1
		kind: NetworkPolicy
		metadata: {name: server}
		spec:
		  podSelector: {matchLabels: {run: server}}
		  ingress: [{from: [{podSelector: {matchLabels: {access: granted}}}]}]
	END
	holds "a NetworkPolicy denies a pod without the label" dropped friend "$server"
	k label pod friend access=granted >/dev/null
	holds "it allows the pod with the label" reaches friend server
	PATIENCE=0 holds "it still denies another, also through the Service" dropped stranger server

	restart_keelson
	holds "the pod with the label is still allowed" tunneled friend server
	holds "the other is still denied" dropped stranger "$server"
	k label pod friend access- >/dev/null
	holds "a pod that loses the label is denied" dropped friend "$server"
	PATIENCE=0 holds "the restarted kubelets keep Calico's condition before Ready" \
		says '^Ready Ready$' k get nodes -o 'jsonpath={.items[*].status.conditions[-1].type}'
	pod k1 newcomer
	k label pod newcomer access=granted >/dev/null
	holds "a new pod with the label is allowed" tunneled newcomer server
	holds "Calico has allocated its address" says '^true$' allocated newcomer
	k delete pod newcomer --now >/dev/null
	holds "deleting the pod releases its address" says '^false$' allocated newcomer

	k -n kube-system rollout restart daemonset/calico-node >/dev/null
	PATIENCE=300 holds "calico-node is replaced on both nodes" rolled_out daemonset/calico-node
	k delete networkpolicy server >/dev/null
	holds "without the policy, every pod is allowed" tunneled stranger server

	egress '{podSelector: {}}, {namespaceSelector: {}, podSelector: {matchLabels: {k8s-app: kube-dns}}}'
	holds "an egress rule for the pods of kube-dns does not allow Keelson's DNS server" dropped stranger server
	PATIENCE=0 holds "the pod still reaches addresses" reaches stranger "$server"
	egress '{podSelector: {}}, {ipBlock: {cidr: 10.99.0.1/32}}'
	holds "an ipBlock allows it" reaches stranger server

	holds "k2 has a block of addresses" says '^true$' has_block k2
	k delete pod server --now >/dev/null
	k delete node "$system-k2" >/dev/null
	holds "calico-kube-controllers releases the block of a deleted node" says '^false$' has_block k2
}
