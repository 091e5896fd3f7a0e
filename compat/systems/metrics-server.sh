# metrics-server, from its own manifests, takes over metrics.k8s.io, scrapes both kubelets, and drives a HorizontalPodAutoscaler. As on a cluster of
# kubeadm, it needs --kubelet-insecure-tls, because a kubelet's serving certificate has no IP address.
# shellcheck shell=bash disable=SC2034,SC2154 # shares variables with ./run

inputs=(metrics-server components.yaml)
published="Release v0.8.1 of github.com/kubernetes-sigs/metrics-server has both."

images() {
	mkdir "$work/server"
	cp metrics-server "$work/server"
	image server '{"Entrypoint": ["/metrics-server"], "User": "65534"}' metrics-server/metrics-server:v0.8.1
}

aggregated() {
	says '^metrics-server True$' k get apiservice v1beta1.metrics.k8s.io -o 'jsonpath={.spec.service.name} {.status.conditions[?(@.type=="Available")].status}'
}
measured() { [ "$(k get nodes.metrics.k8s.io -o name | wc -l)" = 2 ] && k top pods -l app=load --containers | grep -w main; }
replicas() { k wait deployment/load --for "jsonpath={.status.readyReplicas}=$1" --timeout 1s; }

check() {
	local manifests=$state/metrics-server.yaml
	sed '/- --cert-dir=/{p;s/--cert-dir=.*/--kubelet-insecure-tls/}' components.yaml >"$manifests"
	k apply -f "$manifests" >/dev/null
	holds "metrics-server is ready" k -n kube-system rollout status deployment/metrics-server --timeout 1s
	holds "it serves metrics.k8s.io in place of the built-in source" aggregated
	k create -f - >/dev/null <<-'END'
		apiVersion: apps/v1
		kind: Deployment
		metadata: {name: load}
		spec:
		  selector: {matchLabels: {app: load}}
		  template:
		    metadata: {labels: {app: load}}
		    spec:
		      terminationGracePeriodSeconds: 1
		      containers:
		      - name: main
		        image: busybox
		        command: [sh, -c, 'while :; do [ -e /tmp/busy ] || sleep 1; done']
		        resources: {requests: {cpu: 50m}, limits: {cpu: 150m}}
		---
		apiVersion: autoscaling/v2
		kind: HorizontalPodAutoscaler
		metadata: {name: load}
		spec:
		  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: load}
		  maxReplicas: 2
		  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 100}}}]
		  behavior: {scaleDown: {stabilizationWindowSeconds: 0}}
	END
	holds "kubectl top shows both nodes and a pod" measured
	holds "the autoscaler reads the pod's usage" k wait hpa/load --for condition=ScalingActive --timeout 1s
	holds "an idle pod stays alone" replicas 1
	local pod
	pod=$(k get pods -l app=load -o name)
	k exec "$pod" -- touch /tmp/busy
	PATIENCE=240 holds "CPU load adds a replica" replicas 2

	restart_keelson
	holds "metrics-server still serves metrics.k8s.io" aggregated
	k exec "$pod" -- rm /tmp/busy
	PATIENCE=240 holds "the replica is removed when the load ends" replicas 1
	k delete -f "$manifests" >/dev/null
	holds "without metrics-server, the built-in source serves kubectl top again" measured
}
