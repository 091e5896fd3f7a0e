# rsyslog tails /var/log/containers on each node and labels every line with its pod's metadata from the API server (mmkubernetes). It has no
# manifests, so the DaemonSet here has the mounts and permissions that the charts of log collectors have.
# shellcheck shell=bash disable=SC2034,SC2154 # shares variables with ./run

packages=(libcurl4 libestr0 libfastjson4 liblognorm5)

download() { unpack rsyslog rsyslog-kubernetes; }

images() {
	busybox_root rsyslog
	PATH=$PWD/debian/usr/sbin:$PATH add_programs rsyslog rsyslogd
	cp -r debian/usr/lib "$work/rsyslog/usr"
	add_libraries rsyslog debian/usr/lib/*/rsyslog/*.so
	image rsyslog '{"Entrypoint": ["rsyslogd", "-n", "-i", "/tmp/pid", "-f", "/etc/rsyslog/rsyslog.conf"]}' library/rsyslog:8.2302
}

talker() { # MACHINE NAME: prints a line to each of its streams
	k run "$2" --image busybox --labels "app=$2" --overrides "{\"spec\": {\"nodeName\": \"$system-$1\"}}" --command -- \
		sh -c "echo out of $2; echo err of $2 >&2; sleep infinity"
}

collected() { # MACHINE NAME: both lines, once each
	local collector
	collector=$(k get pods -l app=rsyslog --field-selector "spec.nodeName=$system-$1" -o name)
	diff <(k exec "$collector" -- grep "pod=$2 " /tmp/collected | sed -E 's/[0-9T:.-]+Z //' | sort) - <<-END
		namespace=default pod=$2 container=$2 app=$2 node=$system-$1 stderr F err of $2
		namespace=default pod=$2 container=$2 app=$2 node=$system-$1 stdout F out of $2
	END
}

check() {
	k create -f - >/dev/null <<-'END'
		apiVersion: v1
		kind: ServiceAccount
		metadata: {name: rsyslog}
		---
		apiVersion: v1
		kind: ConfigMap
		metadata: {name: rsyslog}
		data:
		  rsyslog.conf: |
		    global(workDirectory="/tmp")
		    module(load="imfile")
		    module(load="mmkubernetes" kubernetesurl="https://kubernetes.default.svc"
		      tls.cacert="/var/run/secrets/kubernetes.io/serviceaccount/ca.crt" tokenfile="/var/run/secrets/kubernetes.io/serviceaccount/token")
		    template(name="labelled" type="string" string="namespace=%$!kubernetes!namespace_name% pod=%$!kubernetes!pod_name% container=%$!kubernetes!container_name% app=%$!kubernetes!labels!app% node=%$!kubernetes!host% %msg%\n")
		    input(type="imfile" file="/var/log/containers/*.log" tag="pod" addmetadata="on" ruleset="pods")
		    ruleset(name="pods") {
		      action(type="mmkubernetes")
		      action(type="omfile" file="/tmp/collected" template="labelled")
		    }
		---
		apiVersion: apps/v1
		kind: DaemonSet
		metadata: {name: rsyslog}
		spec:
		  selector: {matchLabels: {app: rsyslog}}
		  template:
		    metadata: {labels: {app: rsyslog}}
		    spec:
		      serviceAccountName: rsyslog
		      containers:
		      - name: rsyslog
		        image: rsyslog:8.2302
		        volumeMounts: [{name: logs, mountPath: /var/log, readOnly: true}, {name: config, mountPath: /etc/rsyslog}]
		      volumes: [{name: logs, hostPath: {path: /var/log}}, {name: config, configMap: {name: rsyslog}}]
	END
	k create clusterrole rsyslog --verb get --resource pods,namespaces >/dev/null
	k create clusterrolebinding rsyslog --clusterrole rsyslog --serviceaccount default:rsyslog >/dev/null
	holds "a collector runs on each node" k wait daemonset/rsyslog --for 'jsonpath={.status.numberReady}=2' --timeout 1s
	talker k1 first >/dev/null
	talker k2 second >/dev/null
	holds "the lines of a pod on k1 have its name, labels and node" collected k1 first
	holds "so do those of a pod on k2" collected k2 second

	restart_keelson
	talker k2 third >/dev/null
	holds "a new pod's lines are collected" collected k2 third
	holds "no earlier line is collected twice" collected k2 second
}
