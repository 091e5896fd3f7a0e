# Tekton Pipelines runs a Pipeline whose two Tasks share a volume and a result, reports a step that fails, and finishes a run that is under way when
# Keelson restarts. Its admission and conversion webhooks answer.
#
# The manifests are those in the module's config directory, with ko:// references replaced by image names, as ko does. The remote resolvers are left out,
# as are two helper images that these Tasks don't need. The shell image, which is pinned by digest, is replaced by busybox.
# shellcheck shell=bash disable=SC2154 # shares variables with ./run

build() {
	module github.com/tektoncd/pipeline@v1.15.0
	go -C source build -o "$PWD/bin/" ./cmd/{controller,webhook,events,entrypoint,nop}
}

images() {
	local program
	for program in $(basename -a bin/*); do
		install -D "bin/$program" "$work/$program/ko-app/$program"
		image "$program" "{\"Entrypoint\": [\"/ko-app/$program\"], \"User\": \"65532\"}" "tektoncd/$program:latest"
	done
	busybox_root sidecar
	image sidecar '{"Entrypoint": ["sh", "-c", "trap exit TERM; httpd -p 8080 -h /workspace/shared; sleep infinity & wait"]}' library/sidecar:latest
}

# create_pipeline makes one whose first Task writes a file, and whose second has a sidecar serve it and compares it with the first one's result.
# Every step has a script: otherwise the controller would ask a registry for the image's command.
create_pipeline() {
	k apply -f - <<'END'
apiVersion: tekton.dev/v1
kind: Pipeline
metadata: {name: relay}
spec:
  params: [{name: before, default: "true"}]
  workspaces: [{name: shared}]
  results: [{name: served, value: $(tasks.read.results.served)}]
  tasks:
  - name: write
    workspaces: [{name: shared}]
    taskSpec:
      workspaces: [{name: shared}]
      results: [{name: written}]
      steps:
      - {name: before, image: busybox, script: $(params.before)}
      - {name: write, image: busybox, script: "printf $HOSTNAME | tee $(workspaces.shared.path)/file $(results.written.path)"}
  - name: read
    params: [{name: written, value: $(tasks.write.results.written)}]
    workspaces: [{name: shared}]
    taskSpec:
      params: [{name: written}]
      workspaces: [{name: shared}]
      results: [{name: served}]
      sidecars: [{name: httpd, image: sidecar, readinessProbe: {httpGet: {path: /file, port: 8080}, periodSeconds: 2}}]
      steps:
      - {name: read, image: busybox, script: "wget -O $(results.served.path) http://127.0.0.1:8080/file; grep -x $(params.written) $(results.served.path)"}
END
}

start_run() { # NAME COMMAND: the command is the first step
	k create -f - >/dev/null <<END
apiVersion: tekton.dev/v1
kind: PipelineRun
metadata: {name: $1}
spec:
  pipelineRef: {name: relay}
  params: [{name: before, value: "$2"}]
  workspaces: [{name: shared, volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Mi}}}}}]
END
}

succeeded() { says "^Succeeded $1-write-pod$" k get pipelinerun "$1" -o jsonpath='{.status.conditions[0].reason} {.status.results[0].value}'; }

create_invalid_task() {
	! k create -f - <<<'{"apiVersion": "tekton.dev/v1", "kind": "Task", "metadata": {"generateName": "invalid-"}, "spec": {"steps": [{"script": "true"}]}}'
}

check() {
	local config=$state/config
	cp -r source/config "$config"
	rm -r "$config/resolvers"
	sed -i 's|ko://github.com/tektoncd/pipeline/cmd/|ghcr.io/tektoncd/|; s|cgr.dev/chainguard/busybox@[^"]*|busybox|' "$config"/*.yaml
	k apply -R -f "$config" >/dev/null
	holds "Tekton is available" k -n tekton-pipelines wait --for condition=Available deployments --all --timeout 5s
	holds "its webhook rejects a step without an image" says 'denied the request.*missing field(s): spec.steps\[0\].Image' create_invalid_task
	holds "it accepts a Pipeline" create_pipeline
	holds "and converts it to v1beta1" says '^tekton.dev/v1beta1 write read$' \
		k get pipelines.v1beta1.tekton.dev relay -o jsonpath='{.apiVersion} {.spec.tasks[*].name}'

	start_run first true
	holds "two Tasks share a volume and a result" succeeded first
	holds "the sidecar is stopped by a change of its image" says '^Succeeded$' k get pod first-read-pod -o jsonpath='{.status.phase}'

	start_run failing 'exit 3'
	holds "a step that fails is reported, and the next one skipped" says '^3 Error Skipped$' \
		k get taskrun failing-write -o jsonpath='{.status.steps[0].terminated.exitCode} {.status.steps[*].terminationReason}'
	holds "the run fails without its second Task" says '^Failed read$' \
		k get pipelinerun failing -o jsonpath='{.status.conditions[0].reason} {.status.skippedTasks[*].name}'

	start_run interrupted 'echo waiting; until [ -e /tmp/continue ]; do sleep 1; done'
	holds "a run is under way" says '^waiting$' k logs interrupted-write-pod -c step-before
	restart_keelson
	holds "its step still runs" k exec interrupted-write-pod -c step-before -- touch /tmp/continue
	holds "the run succeeds" succeeded interrupted

	k delete pipelineruns --all --wait=false >/dev/null
	holds "deleting the runs deletes their pods and volumes" says '^No resources found' k get taskruns,statefulsets,pods,pvc,pv
	holds "Tekton is uninstalled" k delete -R -f "$config" --ignore-not-found --timeout 60s
}
