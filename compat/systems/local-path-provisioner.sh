# local-path-provisioner, from its own manifest, binds a claim on the node that the scheduler selects, and removes the data with the claim.
# shellcheck shell=bash disable=SC2034,SC2154 # shares variables with ./run

inputs=(local-path-provisioner local-path-storage.yaml)
published="github.com/rancher/local-path-provisioner v0.0.37 has the manifest in deploy/, and the image that it names has the program."

images() {
	busybox_root provisioner
	cp local-path-provisioner "$work/provisioner/usr/bin"
	image provisioner '{}' rancher/local-path-provisioner:v0.0.37
}

claim() { # NAME
	k create -f - <<-END
		apiVersion: v1
		kind: PersistentVolumeClaim
		metadata: {name: $1}
		spec: {storageClassName: local-path, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
	END
}

use() { # POD CLAIM NODE COMMAND: NODE may be empty
	k create -f - <<-END
		apiVersion: v1
		kind: Pod
		metadata: {name: $1}
		spec:
		  restartPolicy: Never
		  nodeSelector: {${3:+kubernetes.io/hostname: $system-$3}}
		  containers: [{name: main, image: busybox, command: [sh, -c, '$4'], volumeMounts: [{name: data, mountPath: /data}]}]
		  volumes: [{name: data, persistentVolumeClaim: {claimName: $2}}]
	END
}

succeeded() { k wait "pod/$1" --for 'jsonpath={.status.phase}=Succeeded' --timeout 1s; }
stored() { cat "$state/$1"/files/opt/local-path-provisioner/*_default_"$2"/secret; } # MACHINE CLAIM
removed() { ! stored "$@" && [ -z "$(k get pv -o name)" ]; }

check() {
	local secret=$RANDOM$RANDOM
	k apply -f local-path-storage.yaml >/dev/null
	holds "the provisioner is ready" k -n local-path-storage rollout status deployment/local-path-provisioner --timeout 1s
	claim first >/dev/null
	holds "a claim waits for its first pod" says WaitForFirstConsumer k events --for pvc/first
	use writer first k2 "echo $secret >/data/secret" >/dev/null
	holds "the claim is bound and mounted" succeeded writer
	holds "the data is in the provisioner's directory on the pod's node" says "$secret" stored k2 first

	restart_keelson
	use reader first "" "cat /data/secret" >/dev/null
	holds "another pod follows the volume to its node and reads it" says "$secret" k logs reader
	claim second >/dev/null
	use other second k1 "echo other >/data/secret" >/dev/null
	holds "a new claim is provisioned on the other node" says other stored k1 second
	k delete pods,pvc --all --wait=false >/dev/null
	holds "deleting the claims removes their volumes and data" removed k2 first
}
