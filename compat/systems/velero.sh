# Velero, installed by "velero install" with its node agent, backs up a namespace to MinIO, with the files of a claim of the default StorageClass and of
# an emptyDir. The namespace is deleted, Keelson restarts, and a restore brings back the objects and the files.
#
# Deviations: the images are made here, without restic (Kopia is the default), and set AWS_EC2_METADATA_DISABLED. MinIO runs on the first
# machine, outside the cluster. The server's CPU request is lower.
# shellcheck shell=bash disable=SC2034,SC2154 # shares variables with ./run

inputs=(velero velero-restore-helper velero-plugin-for-aws cp-plugin)
published="The image velero/velero:v1.18.3 has the first two programs, and velero/velero-plugin-for-aws:v1.14.3 the others."

download() { micromamba create -qy -p "$PWD/minio" -c conda-forge minio-server=2025.01.20.14.49.07; }

images() {
	busybox_root velero
	cp velero velero-restore-helper "$work/velero"
	echo cnb:x:1002:1000::/home/cnb:/bin/sh >>"$work/velero/etc/passwd"
	echo cnb:x:1000: >>"$work/velero/etc/group"
	install -d -m 777 "$work/velero/home/cnb"
	image velero '{"User": "cnb:cnb", "Env": ["AWS_EC2_METADATA_DISABLED=true"]}' velero/velero:v1.18.3
	install -D -t "$work/plugin/plugins" velero-plugin-for-aws
	install -D -t "$work/plugin/bin" cp-plugin
	image plugin '{"User": "65532:65532", "Entrypoint": ["cp-plugin", "/plugins/velero-plugin-for-aws", "/target/velero-plugin-for-aws"]}' \
		velero/velero-plugin-for-aws:v1.14.3
}

velero() { HOME=$state AWS_EC2_METADATA_DISABLED=true on k1 ./velero "$@"; }

# phase KIND NAME prints the phase of one of Velero's objects, and the number of errors if there were any.
phase() { k -n velero get "$1.velero.io" "$2" -o jsonpath='{.status.phase}{.status.errors}'; }

# shop prints what a restore must bring back: the objects' data, and each file with its owner, mode and checksum.
shop() {
	k -n shop get configmap/settings secret/password service/web -o jsonpath='{range .items[*]}{.data}{.spec.ports}{"\n"}{end}' &&
		k -n shop exec deployment/web -c web -- sh -c 'cd /srv && stat -c "%N %u:%g %a" */files/* && sha256sum */files/random'
}

unchanged() { shop | diff "$state/shop" -; }

absent() { [ "$(k get "$@" --ignore-not-found -o name 2>&1)" = "" ]; }

check() {
	local password=secret-$SRANDOM volume
	mkdir -p "$state/minio/backups"
	HOME=$state MINIO_ROOT_USER=velero MINIO_ROOT_PASSWORD=$password MINIO_UPDATE=off MINIO_CALLHOME_ENABLE=off MINIO_BROWSER=off \
		on k1 minio/bin/minio server --address 10.99.0.1:9000 "$state/minio" >"$state/minio.log" 2>&1 &
	printf '[default]\naws_access_key_id=velero\naws_secret_access_key=%s\n' "$password" >"$state/credentials"
	velero install --provider aws --plugins velero/velero-plugin-for-aws:v1.14.3 --bucket backups --secret-file "$state/credentials" \
		--backup-location-config region=minio,s3ForcePathStyle=true,s3Url=http://10.99.0.1:9000 \
		--use-node-agent --use-volume-snapshots=false --velero-pod-cpu-request 100m >"$state/install.log"

	k create namespace shop >/dev/null
	k -n shop apply -f - >/dev/null <<-END
		---
		{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {number: "$SRANDOM"}}
		---
		{apiVersion: v1, kind: Secret, metadata: {name: password}, stringData: {password: "$SRANDOM"}}
		---
		{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}}
		---
		{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
		---
		apiVersion: apps/v1
		kind: Deployment
		metadata: {name: web}
		spec:
		  selector: {matchLabels: {app: web}}
		  template:
		    metadata:
		      labels: {app: web}
		      annotations: {pre.hook.backup.velero.io/command: '["sh", "-c", "echo flushed >/srv/claim/hook"]'}
		    spec:
		      terminationGracePeriodSeconds: 1
		      containers:
		      - name: web
		        image: busybox
		        command: [httpd, -f, -p, "8080", -h, /srv]
		        volumeMounts: [{name: claim, mountPath: /srv/claim}, {name: scratch, mountPath: /srv/scratch}]
		      volumes: [{name: claim, persistentVolumeClaim: {claimName: data}}, {name: scratch, emptyDir: {}}]
	END
	# shellcheck disable=SC2016 # the pod's shell expands it
	holds "a pod writes random files to a claim and an emptyDir" k -n shop exec deployment/web -- sh -ec 'for volume in /srv/*; do
		mkdir -p $volume/files; cd $volume/files; head -c 3000000 /dev/urandom >random; chown 12:34 random; chmod 640 random; ln -sf random link; done'
	shop >"$state/shop"
	volume=$(k -n shop get pvc data -o jsonpath='{.spec.volumeName}')

	holds "Velero reaches its bucket" says '^Available$' phase backupstoragelocation default
	holds "the node agent runs on both nodes" k -n velero wait daemonset/node-agent --for jsonpath='{.status.numberReady}'=2 --timeout 0
	velero backup create shop --include-namespaces shop --default-volumes-to-fs-backup >/dev/null
	holds "the backup completes" says '^Completed$' phase backup shop
	velero backup logs shop >"$state/backup.log"

	k delete namespace shop --wait=false >/dev/null
	holds "the namespace and its volume are deleted" absent namespace/shop "pv/$volume"
	restart_keelson

	velero restore create shop --from-backup shop >/dev/null
	holds "the restore completes" says '^Completed$' phase restore shop
	velero restore logs shop >"$state/restore.log"
	holds "the objects and the files of both volumes are back" unchanged
	holds "the Service serves the file that the backup hook wrote" \
		says flushed on k1 curl -sSm 5 "http://$(k -n shop get service web -o jsonpath='{.spec.clusterIP}')/claim/hook"
	holds "the Deployment has adopted the restored pod" says '^ReplicaSet restore-wait;$' \
		k -n shop get pods -o jsonpath='{range .items[*]}{.metadata.ownerReferences[*].kind} {.spec.initContainers[*].name};{end}'

	velero backup delete shop --confirm >/dev/null
	# shellcheck disable=SC2016 # eval expands it
	holds "the backup is deleted, also from the bucket" eval 'absent -n velero backups.velero.io shop && [ ! -e "$state/minio/backups/backups/shop" ]'
	velero uninstall --force >"$state/uninstall.log"
	holds "Velero is uninstalled" absent namespace/velero crd/backups.velero.io
}
