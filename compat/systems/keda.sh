# KEDA, from its own manifests, scales a Deployment from and to zero, and through a HorizontalPodAutoscaler with an external metric in between.
# shellcheck shell=bash disable=SC2034,SC2154 # shares variables with ./run

inputs=(keda keda-adapter keda-admission-webhooks config)
published="github.com/kedacore/keda v2.20.2 has the directory config, and its three images at ghcr.io/kedacore have the programs."

images() {
	local program name
	while read -r program name; do
		mkdir "$work/$program"
		cp "$program" "$work/$program"
		image "$program" '{"User": "65532:65532"}' "kedacore/$name:main"
	done <<-END
		keda keda
		keda-adapter keda-metrics-apiserver
		keda-admission-webhooks keda-admission-webhooks
	END
}

scaled_object() { # NAME
	k create -f - <<-END
		apiVersion: keda.sh/v1alpha1
		kind: ScaledObject
		metadata: {name: $1}
		spec:
		  scaleTargetRef: {name: worker}
		  pollingInterval: 2
		  cooldownPeriod: 2
		  maxReplicaCount: 5
		  triggers: [{type: metrics-api, metadata: {url: "http://queue.default.svc/queue", valueLocation: length, targetValue: "10"}}]
	END
}

queue() { k exec queue -- sh -c "echo '{\"length\": $1}' >/tmp/queue"; }
workers() { [ "$(k get deployment worker -o json | jq -r '"\(.spec.replicas) \(.status.readyReplicas // 0)"')" = "$1 $1" ]; }
rejected() { ! scaled_object second; }

check() {
	k apply --server-side -k config/default >/dev/null
	PATIENCE=300 holds "KEDA's three Deployments are ready" k -n keda wait deployment --all --for condition=Available --timeout 1s
	holds "it serves external.metrics.k8s.io" k wait apiservice/v1beta1.external.metrics.k8s.io --for condition=Available --timeout 1s
	k run queue --image busybox --expose --port 80 --command -- httpd -f -h /tmp >/dev/null
	k create deployment worker --image registry.k8s.io/pause:3.10.2 >/dev/null
	holds "a pod reports an empty queue" queue 0
	holds "a ScaledObject is accepted" scaled_object worker
	holds "the Deployment is scaled to zero" workers 0
	holds "the webhook rejects a second ScaledObject for it" says "already managed by the ScaledObject" rejected
	queue 30
	holds "a queue of 30 gets 3 replicas from the autoscaler" workers 3

	restart_keelson
	holds "the queue grows" queue 50
	PATIENCE=300 holds "a queue of 50 gets 5 replicas" workers 5
	queue 0
	holds "an empty queue gets none" workers 0
	holds "the ScaledObject's finalizer is removed" k delete scaledobject worker --ignore-not-found --timeout 30s
	holds "its autoscaler is deleted" k wait hpa/keda-hpa-worker --for delete --timeout 1s
	holds "KEDA is uninstalled" k delete -k config/default --ignore-not-found --timeout 100s
}
