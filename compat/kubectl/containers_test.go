package kubectl

import (
	"fmt"
	"os"
)

// reach is what gets to programs in pods through the API server.
func reach() []step {
	return []step{
		{line: "apply -f -", in: sitePod(), want: `pod/site created\nservice/site created`},
		{line: "wait --for=condition=Ready pod/site", want: `pod/site condition met`},
		{line: "get --raw /api/v1/namespaces/default/pods/site/proxy/a/b?c=d", want: `site was asked for /a/b\?c=d`},
		{line: "get --raw /api/v1/namespaces/default/pods/http:site:8080/proxy/", want: `site was asked for /`},
		{line: "get --raw /api/v1/namespaces/default/services/site:80/proxy/x", want: `site was asked for /x`, until: true},
		{line: "get --raw /api/v1/namespaces/default/services/site:81/proxy/x", fails: true, want: `Error from server \(ServiceUnavailable\): no service port 81 found for service "site"`},
		{line: "get --raw /api/v1/nodes/n1/proxy/stats/summary", want: `\{"node":\{"nodeName":"n1".*`},
		{line: "top nodes", until: true, want: `NAME +CPU\(cores\) +CPU\(%\) +MEMORY\(bytes\) +MEMORY\(%\) *\nn1 +\d+m +\d+% +\d+Mi +\d+% *\nn2 .*`},
		{line: "top pod site --containers", until: true, want: `POD +NAME +CPU\(cores\) +MEMORY\(bytes\) *\nsite +c +\d+m +\d+Mi`},
		{line: "get pods.metrics.k8s.io site", want: `NAME +CPU +MEMORY +WINDOW\nsite +\S+ +\d+[KMG]i +\S+`},
		{line: "get nodes.metrics.k8s.io n1 -o jsonpath={.usage.memory}", want: `\d+[KMG]i`},
		{line: "top pod nothing", fails: true, want: `Error from server \(NotFound\): pods\.metrics\.k8s\.io "nothing" not found`},
	}
}

const talker = `apiVersion: v1
kind: Pod
metadata: {name: talker}
spec:
  restartPolicy: Never
  containers:
  - {name: c, image: shell, stdin: true, stdinOnce: true, command: [sh, -c, 'read word; echo "heard $word"']}
`

// copied is where a file goes in a container, whose own directory may be somebody else's.
var copied = fmt.Sprintf("/tmp/keelson-copied-%d", os.Getpid())

var inside = []step{
	{line: "cp config sleeper:" + copied, want: ``},
	{line: "exec sleeper -- grep -c server:.https " + copied, want: `1`},
	// kubectl exits at the end of the archive without waiting for stderr, so it may print only the first words of tar's warning.
	{line: "cp sleeper:" + copied + " back", want: `(tar:.*)?`},
	{line: "--kubeconfig=back get namespace default -o name", want: `namespace/default`},
	{line: "exec sleeper -- rm " + copied, want: ``},
	{line: "apply -f -", in: talker, want: `pod/talker created`},
	{line: "wait --for=jsonpath={.status.phase}=Running pod/talker", want: `pod/talker condition met`},
	{line: "attach -i talker", in: "plover\n", want: `.*heard plover`},
	{line: "wait --for=jsonpath={.status.phase}=Succeeded pod/talker", want: `pod/talker condition met`},
	{args: []string{"debug", "sleeper", "-c", "look", "--image=shell", "--", "sh", "-c", "echo looked; exit 3"}, want: `(?i).*`},
	{line: "logs sleeper -c look", until: true, want: `looked`},
	{line: "get pod sleeper -o jsonpath={.status.ephemeralContainerStatuses[0].state.terminated.exitCode}", until: true, want: `3`},
	{line: "get pod sleeper", want: `NAME +READY +STATUS +RESTARTS +AGE\nsleeper +1/1 +Running +0 +\S+`},
	{args: []string{"debug", "sleeper", "-i", "-c", "talk", "--image=shell", "--target=c", "--", "sh", "-c", "read word; echo heard $word"}, in: "xyzzy\n", want: `.*heard xyzzy`},
	{args: []string{"debug", "sleeper", "--copy-to=copy", "--set-image=c=shell:2", "--same-node"}, want: `(?i).*`},
	{line: "wait --for=condition=Ready pod/copy", want: `pod/copy condition met`},
	{line: "describe pod sleeper", want: `.*Ephemeral Containers:\n  look:\n.*Exit Code: +3\n.*`},
	{args: []string{"patch", "pod", "sleeper", "--subresource=resize", "-p", `{"spec":{"containers":[{"name":"c","resources":{"requests":{"cpu":"20m"}}}]}}`}, want: `pod/sleeper patched`},
	{line: "get pod sleeper -o jsonpath={.status.containerStatuses[0].resources.requests.cpu},{.status.containerStatuses[0].restartCount}", until: true, want: `20m,0`},
	{line: "delete pod copy talker --now", want: `pod "copy" deleted from default namespace\npod "talker" deleted from default namespace`},
	{line: "wait --for=delete pod/copy", want: ``},
}
