# Argo CD syncs two Applications of an ApplicationSet from Git, one with client-side and one with server-side apply and diff. It runs their hook, repairs
# drift, follows a commit after Keelson restarts, and deletes what it created. Its NetworkPolicies are enforced.
#
# The manifest is core-install.yaml, unchanged. The image lacks Helm, Kustomize and the web UI, and Redis is Debian's 7.0 in place of 8.2.
# shellcheck shell=bash disable=SC2034,SC2154 # shares variables with ./run

version=v3.2.11
inputs=(argocd core-install.yaml gpg-wrapper.sh)
published="github.com/argoproj/argo-cd $version has the program in its release, and the other files in manifests/ and hack/."
packages=(git gpg gpg-agent tini libatomic1 libjemalloc2 liblzf1)
control_plane_flags+=(--network-policy)
node_flags+=(--network-policy)

download() { unpack redis-tools; } # has the server's program

images() {
	local program bin=$work/argocd/usr/local/bin
	busybox_root argocd
	copy argocd redis
	add_programs argocd git gpg gpg-agent tini
	install argocd gpg-wrapper.sh "$bin"
	for program in application-controller applicationset-controller repo-server; do ln -s argocd "$bin/argocd-$program"; done
	echo argocd:x:999:999::/home/argocd:/bin/sh >>"$work/argocd/etc/passwd"
	image argocd '{"Entrypoint": ["tini", "--"], "User": "999", "WorkingDir": "/home/argocd"}' "argoproj/argocd:$version"
	cp debian/usr/bin/redis-check-rdb "$work/redis/usr/bin/redis-server"
	add_libraries redis debian/usr/bin/redis-check-rdb
	image redis '{"Entrypoint": ["redis-server"]}' docker/library/redis:8.2.2-alpine
}

repository() { git -C "$state/git/web" -c user.name=test -c user.email=test@example.com "$@"; }

# commit VERSION commits a web server that answers with the name of its ConfigMap, page-VERSION.
commit() {
	cat >"$state/git/web/web.yaml" <<END
apiVersion: v1
kind: ConfigMap
metadata: {name: page-$1}
data: {index.html: page-$1}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 1
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: page, configMap: {name: page-$1}}]
      containers:
      - {name: web, image: busybox, command: [httpd, -f, -h, /page], volumeMounts: [{name: page, mountPath: /page}], resources: {requests: {cpu: "0.01"}}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: fetch, annotations: {argocd.argoproj.io/hook: PostSync}}
spec: {template: {spec: {restartPolicy: OnFailure, containers: [{name: fetch, image: busybox, command: [sh, -c, "wget -qO- http://web | grep page-$1"]}]}}}
END
	repository add .
	repository commit -qm "Serve page $1"
}

create_applications() {
	k -n argocd apply -f - <<'END'
apiVersion: argoproj.io/v1alpha1
kind: AppProject
metadata: {name: web}
spec: {sourceRepos: ["*"], destinations: [{server: "*", namespace: "*-side"}], clusterResourceWhitelist: [{group: "", kind: Namespace}]}
---
apiVersion: argoproj.io/v1alpha1
kind: ApplicationSet
metadata: {name: web}
spec:
  generators: [{list: {elements: [{name: client-side, onServer: "false"}, {name: server-side, onServer: "true"}]}}]
  template:
    metadata: {name: "{{name}}", annotations: {argocd.argoproj.io/compare-options: "ServerSideDiff={{onServer}}"}}
    spec:
      project: web
      source: {repoURL: "git://10.99.0.1/web", path: ., targetRevision: main}
      destination: {server: "https://kubernetes.default.svc", namespace: "{{name}}"}
      syncPolicy: {automated: {prune: true, selfHeal: true}, syncOptions: [CreateNamespace=true, "ServerSideApply={{onServer}}"]}
END
}

# synced VERSION succeeds if both Applications are healthy at the last commit, and their hooks have fetched that version's page.
synced() {
	local name
	for name in client-side server-side; do
		says "^Synced Healthy Succeeded $(repository rev-parse HEAD)$" k -n argocd get application $name \
			-o jsonpath='{.status.sync.status} {.status.health.status} {.status.operationState.phase} {.status.sync.revision}' || return
		says "^page-$1$" k -n $name logs job/fetch || return
	done
}

in_both() { says "$1" k -n client-side "${@:2}" && says "$1" k -n server-side "${@:2}"; } # PATTERN ARGUMENT...

applied_by() { says "$2" k -n "$1" get deployment web -o jsonpath='{.metadata.managedFields[?(@.manager=="argocd-controller")].operation}'; }

# connect PORT connects to the repository server from an application's pod.
connect() {
	k -n client-side exec deployment/web -- bash -c "timeout 5 bash -c ': </dev/tcp/argocd-repo-server.argocd/$1' && echo open || echo closed"
}

check() {
	git init -qb main "$state/git/web"
	commit 1
	on k1 git daemon --listen=10.99.0.1 --export-all --base-path="$state/git" &
	k create namespace argocd >/dev/null
	k -n argocd apply -f core-install.yaml >/dev/null
	holds "Argo CD is available" k -n argocd rollout status deployments,statefulsets --timeout 5s
	holds "it accepts an ApplicationSet" create_applications
	holds "both Applications are synced and healthy, and their hooks have run" synced 1
	holds "one is applied on the client" applied_by client-side '^Update$'
	holds "and one on the server" applied_by server-side '^Apply$'
	holds "a NetworkPolicy lets other pods reach the repository server's metrics" says '^open$' connect 8084
	holds "but not its API" says '^closed$' connect 8081

	in_both scaled scale deployment web --replicas 0
	holds "a changed field is restored" in_both '^1 1$' get deployment web -o jsonpath='{.spec.replicas} {.status.readyReplicas}'
	in_both deleted delete service web
	holds "a deleted object is restored" in_both web get service web

	restart_keelson
	in_both patched patch configmap page-1 -p '{"data": {"index.html": "changed"}}'
	holds "drift is still repaired" in_both '^page-1$' get configmap page-1 -o jsonpath='{.data.index\.html}'
	commit 2
	k -n argocd annotate applications --all argocd.argoproj.io/refresh=normal >/dev/null # as a Git webhook does; polling takes three minutes
	holds "a new commit is rolled out" synced 2
	holds "and the old ConfigMap pruned" in_both '^page-2$' get configmaps page-1 page-2 --ignore-not-found -o jsonpath='{.items[*].metadata.name}'

	k -n argocd delete applicationset web >/dev/null
	holds "the Applications go with their ApplicationSet" says '^No resources found' k -n argocd get applications
	holds "and their finalizer has deleted their objects" in_both '^No resources found' get all,configmaps --field-selector metadata.name!=kube-root-ca.crt
	holds "Argo CD is uninstalled" k -n argocd delete -f core-install.yaml --ignore-not-found --timeout 60s
}
