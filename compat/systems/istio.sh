# Istio's control plane, installed from its Helm charts, validates Istio's resources and injects pods. The injected agents exchange a projected token for
# a certificate, and an xDS stream through one of them follows the endpoints of a Service, also after Keelson restarts.
#
# Envoy is not built, so no traffic goes through a sidecar: the pods that run have Istio's template for proxyless gRPC, and the default template is only
# tried in a dry run. Other deviations: the module is an untagged commit of version 1.31. The images are made here, and set CLOUD_PLATFORM=none so that no
# metadata server is looked for. The requests are lower.
# shellcheck shell=bash disable=SC2034,SC2154 # shares variables with ./run

packages=(openssl)

build() {
	local program
	micromamba create -qy -p "$PWD/grpcurl" -c conda-forge grpcurl=1.9.3
	module istio.io/istio@v0.0.0-20260827124520-eed52ebb66ad
	for program in pilot-discovery pilot-agent; do
		compile $program ./pilot/cmd/$program -tags disable_pgv -ldflags "-s -w -X istio.io/istio/pkg/version.buildVersion=1.31.0"
	done
}

images() {
	local program
	for program in pilot-discovery pilot-agent grpcurl/bin/grpcurl; do
		busybox_root "${program##*/}"
		cp $program "$work/${program##*/}/usr/local/bin"
	done
	image pilot-discovery '{"User": "1337:1337", "Entrypoint": ["/usr/local/bin/pilot-discovery"], "Env": ["CLOUD_PLATFORM=none"]}' testing/pilot:latest
	image pilot-agent '{"Entrypoint": ["/usr/local/bin/pilot-agent"], "Env": ["CLOUD_PLATFORM=none"]}' testing/proxyv2:latest
	image grpcurl '{}' library/grpcurl:latest
}

decodes_token() { k -n istio-system logs deployment/istiod >"$state/istiod.log" && ! grep 'invalid K8S JWT' "$state/istiod.log"; }

# virtual_service SPEC tries to create one.
virtual_service() {
	k -n mesh create --dry-run=server -f - <<-END
		---
		{apiVersion: networking.istio.io/v1, kind: VirtualService, metadata: {name: web}, spec: $1}
	END
}

rejected() { ! "$@"; }

# sidecars NAMESPACE prints the init containers that a new pod would get there, with their restart policies.
sidecars() {
	k -n "$1" run plain --image busybox --dry-run=server -o jsonpath='[{range .spec.initContainers[*]}{.name}:{.restartPolicy};{end}]'
}

webhooks() {
	holds "a VirtualService is accepted" virtual_service '{hosts: [web], http: [{route: [{destination: {host: web}}]}]}'
	holds "one without routes is rejected by the webhook" says 'validation.istio.io" denied .* http, tcp or tls must be provided' rejected virtual_service '{hosts: [web]}'
	holds "a pod gets a sidecar container" says '^\[istio-init:;istio-proxy:Always;\]$' sidecars mesh
}

# certified succeeds if each pod of web has a certificate for its service account from the mesh's CA.
certified() {
	local pod pods
	pods=$(k -n mesh get pods -l app=web -o name | grep .) || return
	k -n mesh get configmap istio-ca-root-cert -o jsonpath='{.data.root-cert\.pem}' >"$state/root.pem" || return
	for pod in $pods; do
		k -n mesh exec "$pod" -c web -- cat /var/lib/istio/data/cert-chain.pem >"$state/chain.pem" && openssl verify -CAfile "$state/root.pem" "$state/chain.pem" &&
			says 'URI:spiffe://cluster.local/ns/mesh/sa/web$' openssl x509 -in "$state/chain.pem" -noout -ext subjectAltName || return
	done
}

# pushed COUNT succeeds if web has that many pods, and the last response on the xDS stream has exactly their addresses as healthy endpoints.
pushed() {
	k -n mesh logs subscriber -c subscriber | jq -se --argjson count "$1" --argjson pods "$(k -n mesh get pods -l app=web -o json | jq '[.items[].status.podIP]')" '
		[last.resources[].endpoints[]?.lbEndpoints[] | select(.healthStatus == "HEALTHY").endpoint.address.socketAddress.address] | sort | debug
		| length == $count and . == ($pods | sort)'
}

check() {
	helm install istio-base source/manifests/charts/base -n istio-system --create-namespace >/dev/null
	helm install istiod source/manifests/charts/istio-control/istio-discovery -n istio-system \
		--set resources.requests.cpu=100m,resources.requests.memory=256Mi,global.proxy.resources.requests.cpu=10m >/dev/null
	holds "istiod is available" k -n istio-system wait deployment/istiod --for condition=Available --timeout 0
	holds "istiod can decode its own token" decodes_token
	holds "istiod finds that its webhook works, and makes it mandatory" \
		says '^Fail$' k get validatingwebhookconfiguration istiod-default-validator -o jsonpath='{.webhooks[0].failurePolicy}'

	k create namespace mesh >/dev/null
	k label namespace mesh istio-injection=enabled >/dev/null
	webhooks
	holds "a pod in another namespace gets none" says '^\[\]$' sidecars default

	k -n mesh apply -f - >/dev/null <<-'END'
		---
		{apiVersion: v1, kind: ServiceAccount, metadata: {name: web}}
		---
		{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{name: http, port: 80, targetPort: 8080}]}}
		---
		apiVersion: apps/v1
		kind: Deployment
		metadata: {name: web}
		spec:
		  selector: {matchLabels: {app: web}}
		  template:
		    metadata: {labels: {app: web}, annotations: {inject.istio.io/templates: grpc-agent}}
		    spec:
		      serviceAccountName: web
		      terminationGracePeriodSeconds: 1
		      containers: [{name: web, image: busybox, command: [httpd, -f, -p, "8080"]}]
		---
		apiVersion: v1
		kind: Pod
		metadata: {name: subscriber, annotations: {inject.istio.io/templates: grpc-agent}}
		spec:
		  terminationGracePeriodSeconds: 1
		  containers:
		  - name: subscriber
		    image: grpcurl
		    env:
		    - {name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
		    - name: REQUEST
		      value: >
		        {"node": {"id": "sidecar~$(IP)~subscriber.mesh~mesh.svc.cluster.local", "metadata": {"GENERATOR": "grpc", "NAMESPACE": "mesh", "CLUSTER_ID": "Kubernetes"}},
		        "typeUrl": "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment", "resourceNames": ["outbound|80||web.mesh.svc.cluster.local"]}
		    command:
		    - bash
		    - -c
		    - |
		      until [ -e "$GRPC_XDS_BOOTSTRAP" ]; do sleep 1; done
		      grpcurl -plaintext -d @ unix:///etc/istio/proxy/XDS envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources \
		        < <(echo "$REQUEST"; sleep infinity)
	END
	holds "xDS serves the address of the Service's pod" pushed 1
	holds "the pod has a certificate for its service account" certified

	restart_keelson
	webhooks
	k -n mesh scale deployment web --replicas 3 >/dev/null
	holds "xDS follows a scale-up" pushed 3
	holds "the new pods have certificates" certified
	k -n mesh scale deployment web --replicas 2 >/dev/null
	holds "xDS follows a scale-down" pushed 2

	helm uninstall istiod istio-base -n istio-system --wait >/dev/null
	holds "Istio is uninstalled, and pods get no sidecar" says '^\[\]$' sidecars mesh
}
