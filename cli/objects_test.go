package cli_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli"
	"github.com/keelson-dev/keelson/controlplane"
)

func configMap(metadata, data string) string {
	return fmt.Sprintf("{apiVersion: v1, kind: ConfigMap, metadata: {%s}, data: {%s}}\n", metadata, data)
}

// pipe runs a command on standard input.
func (u user) pipe(input, line string) *process {
	return start(u.t, farm(), input, strings.Fields(line+" -f - --kubeconfig "+u.kubeconfig)...)
}

// patch changes an object as a controller would.
func (u user) patch(k *kind.Kind, name, patch string) {
	u.t.Helper()
	_, err := client.For(u.client(), kind.Untyped(k)).Patch(u.t.Context(), "default", name, types.MergePatchType, []byte(patch))
	require.NoError(u.t, err)
}

func TestApplyMerges(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	// One kind gets a JSON merge patch, and the other a strategic one.
	for name, k := range map[string]*kind.Kind{"task.farm.example.com/a": tasks.Kind(), "configmap/a": kind.ConfigMap.Kind()} {
		apply := func(labels, flags string) string {
			manifest := fmt.Sprintf("{apiVersion: %s, kind: %s, metadata: {name: a, labels: {%s}}}", k.APIVersion(), k.Name, labels)
			return strings.TrimPrefix(s.pipe(manifest, "apply "+flags).succeeds(t), name)
		}
		labels := func() string { return s.do("get %s -o jsonpath={.metadata.labels}", name) }
		require.Equal(t, " created (server dry run)\n", apply("a: v, b: v", "--dry-run=server"))
		require.Equal(t, " created (dry run)\n", apply("a: v, b: v", "--dry-run=client"))
		require.Equal(t, " created\n", apply("a: v, b: v", ""))
		require.Equal(t, " unchanged\n", apply("a: v, b: v", ""))
		saved := s.do("get %s -o yaml", name)
		require.NotContains(t, saved, "managedFields")

		s.patch(k, "a", `{"metadata":{"labels":{"a":"theirs","b":"theirs","c":"theirs"}}}`)
		require.Equal(t, " configured (server dry run)\n", apply("a: v", "--dry-run=server"))
		require.Equal(t, " configured (dry run)\n", apply("a: v", "--dry-run=client"))
		require.Contains(t, s.do("delete %s --dry-run=client", name), "deleted from default namespace (dry run)")
		require.JSONEq(t, `{"a":"theirs","b":"theirs","c":"theirs"}`, labels())
		require.Equal(t, " configured\n", apply("a: v", ""))
		require.JSONEq(t, `{"a":"v","c":"theirs"}`, labels())

		require.Equal(t, name+" configured\n", s.pipe(saved, "apply").succeeds(t), "its resourceVersion is stale")
		require.Equal(t, name+" unchanged\n", s.pipe(saved, "apply").succeeds(t))
		require.JSONEq(t, `{"a":"v","b":"v","c":"theirs"}`, labels())
		s.pipe(fmt.Sprintf("{apiVersion: %s, kind: %s, metadata: {name: a}}", k.APIVersion(), k.Name), "apply").succeeds(t)
		require.JSONEq(t, `{"c":"theirs"}`, labels())
		s.pipe(saved, "delete").succeeds(t)
		require.Equal(t, name+" created\n", s.pipe(saved, "apply").succeeds(t))
	}

	secret := "{apiVersion: v1, kind: Secret, metadata: {name: s, finalizers: [example.com/mine]}, stringData: {k: v}}"
	s.pipe(secret, "apply").succeeds(t)
	s.patch(kind.Secret.Kind(), "s", `{"metadata":{"finalizers":["example.com/mine","example.com/theirs"]}}`)
	require.Equal(t, "secret/s unchanged\n", s.pipe(secret, "apply").succeeds(t), "the patch has stringData, and changes nothing")
	require.Equal(t, "example.com/mine example.com/theirs", s.do("get secret/s -o jsonpath={.metadata.finalizers[*]}"))

	// The record is that of kubectl 1.34, to the byte.
	const record = `{"apiVersion":"v1","data":{"k":"v"},"kind":"ConfigMap","metadata":{"annotations":{},"name":"k","namespace":"default"}}`
	s.pipe(configMap("name: k", "k: v"), "apply").succeeds(t)
	require.Equal(t, record+"\n", s.do("get cm/k -o jsonpath={.metadata.annotations.*}"))
}

func TestApplySecrets(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	apply := func(fields string) *process {
		return s.pipe("{apiVersion: v1, kind: Secret, metadata: {name: s}, "+fields+"}", "apply")
	}
	data := func() string { return s.do("get secret/s -o jsonpath={.data}") }
	apply("stringData: {kept: a, revoked: a, moved: a}").succeeds(t)
	s.patch(kind.Secret.Kind(), "s", `{"stringData":{"theirs":"a"}}`)
	apply("stringData: {kept: b}, data: {kept: YQ==, moved: YQ==}").succeeds(t)
	require.JSONEq(t, `{"kept":"Yg==","moved":"YQ==","theirs":"YQ=="}`, data())

	for fields, want := range map[string]string{"data: {k: '!'}": "illegal base64", "stringData: {k: 7}": "cannot unmarshal number"} {
		p := apply(fields)
		p.fails(t, 1, want)
		require.NotContains(t, p.stderr.String(), "apiVersion", "the error quotes the Secret")
	}
	apply("").succeeds(t)
	require.JSONEq(t, `{"theirs":"YQ=="}`, data())
}

func TestApplyReportsTheOutcome(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	withNulls := configMap("name: a, labels: {l: null}", "k: v, unset: null")
	s.pipe(withNulls, "apply").succeeds(t)
	require.Equal(t, `{"k":"v"}`, s.do("get cm/a -o jsonpath={.data}{.metadata.labels}"))
	require.Equal(t, "configmap/a unchanged\n", s.pipe(withNulls, "apply").succeeds(t))

	s.pipe(configMap("name: large", "k: "+strings.Repeat("x", 256<<10)), "apply").fails(t, 1, "the manifest is too large")

	held := configMap("name: held, finalizers: [example.com/hold]", "")
	s.pipe(held, "apply").succeeds(t)
	s.do("delete cm/held --wait=false")
	s.pipe(held, "apply").fails(t, 1, "configmap/held: it is being deleted")
	s.pipe(configMap("name: held", ""), "apply").fails(t, 1, "it is being deleted")
	require.Equal(t, "configmap/held created\n", s.pipe(held, "apply").succeeds(t), "the last apply has removed the finalizer")
}

func TestApplyReadsManifests(t *testing.T) {
	t.Parallel()
	s, dir := startServer(t, t.TempDir(), ""), t.TempDir()
	windows, err := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff# note\r\n"+configMap("name: b", "city: Zürich"))))
	require.NoError(t, err)
	list := "{apiVersion: v1, kind: List, items: [" + configMap("name: d", "") + "]}"
	require.NoError(t, os.Mkdir(filepath.Join(dir, "sub"), 0o700))
	for name, content := range map[string]string{
		"a.json":    `{"apiVersion":"v1","kind":"ConfigMapList","items":[{"metadata":{"name":"a"}}]}`,
		"b.YAML":    string(windows),
		"._b.yaml":  "\x00\x05",
		".#b.yaml":  "a lock",
		"notes.txt": "not a manifest",
		"sub/c.yml": "---\n" + configMap("name: c", "") + "---\n" + list + "\n---\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
	require.Equal(t, "configmap/a created\nconfigmap/b created\n", s.do("apply -f %s", dir))
	require.Equal(t, "Zürich", s.do("get cm b -o jsonpath={.data.city}"))
	require.Equal(t, "configmap/a unchanged\nconfigmap/b unchanged\nconfigmap/c created\nconfigmap/d created\nconfigmap/e created\n",
		s.do("apply -R -f %s -f %s", dir, write(t, configMap("name: e", ""))))

	for manifest, want := range map[string]string{
		"{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, dta: {}}":   `configmap/a: unknown field "dta"`,
		"{apiVersion: v1, kind: ConfigMap, metadata: {name: new}, dta: {}}": `configmap/new: unknown field "dta"`,
		"{apiVersion: v1, kind: Task, metadata: {name: a}}":                 "did you mean Task in farm.example.com/v1?",
		"{apiVersion: v1, kind: List, items: [3]}":                          "items[0]: want an object with apiVersion and kind",
		`{"apiVersion": "v1", "kind": "Secret", "kind": "ConfigMap"}`:       `duplicate field "kind"`,
		"a:\n\tb: c":                                   "line 3: found character that cannot start any token",
		configMap("generateName: a", ""):               "set it instead of generateName",
		configMap("", ""):                              "metadata.name: the name is empty",
		`[{"kind": "Secret"}]`:                         "make them the items of a List",
		configMap("name: a, namespace: 7", ""):         "put quotes around",
		configMap("name: a, annotations: {n: 7}", ""):  "put quotes around",
		configMap("name: a, namespace: elsewhere", ""): `is in the namespace "elsewhere", but --namespace is "default"`,
	} {
		p := s.pipe("---\n"+manifest+"\n---\n"+configMap("name: e", ""), "apply -n default")
		p.fails(t, 1, want)
		require.Regexp(t, `standard input: document 1 \(line [12]\): `, p.stderr.String())
		require.Equal(t, "configmap/e unchanged\n", p.stdout.String(), "the next object is applied")
	}
	s.pipe("# nothing\n---\n", "apply").fails(t, 1, "standard input has no objects")
	s.run("apply -f %s", t.TempDir()).fails(t, 1, "has no objects")
	s.run("apply -f %s/absent", dir).fails(t, 1, "no such file")
}

func TestGet(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	empty := s.run("get tasks")
	require.Empty(t, empty.succeeds(t))
	require.Equal(t, "No resources found in default namespace.\n", empty.stderr.String())
	require.Contains(t, s.do("get tasks -o json"), `"items": []`)

	const event = "{apiVersion: v1, kind: Event, metadata: {name: %s}, involvedObject: {kind: Box, name: box}, message: %s}\n---\n"
	s.pipe(fmt.Sprintf(event, "z", "cause")+fmt.Sprintf(event, "a", `"effect\n\e[2J\u202e"`)+fmt.Sprintf(aTask, "t", 1)+"\n---\n"+
		configMap("name: a, labels: {app: x}", "k: v")+"---\n"+configMap("name: b, namespace: kube-system, labels: {app: x}", ""),
		"apply").succeeds(t)
	for line, want := range map[string]string{
		"cm a":                           `NAME   DATA   AGE\na      1      \w+\n`,
		"cm a --show-labels":             `NAME +DATA +AGE +LABELS\na .* app=x\n`,
		"cm -A -l app=x":                 `NAMESPACE     NAME   DATA   AGE\ndefault       a .*\nkube-system   b .*\n`,
		"cm/b -n kube-system -o name":    `configmap/b\n`,
		"cm,tasks -l app!=y":             `NAME +DATA +AGE\nconfigmap/a .*\n\nNAME +PHASE .*\ntask.farm.example.com/t .*\n`,
		"cm/a Task/t -o name":            `configmap/a\ntask.farm.example.com/t\n`,
		"tasks.v1.farm.example.com":      `NAME .*\nt .*\n`,
		"task.farm t --no-headers":       `t .*\n`,
		"task absent --ignore-not-found": ``,
		"cm a -o yaml":                   `apiVersion: v1\ndata:\n  k: v\nkind: ConfigMap\n(?s:.*)`,
		"cm -l app=x -o yaml":            `apiVersion: v1\nitems:\n- apiVersion: v1\n(?s:.*)  kind: ConfigMap\n(?s:.*)`,

		"events --field-selector involvedObject.name=box":         `LAST SEEN .*MESSAGE\n.* cause\n.* effect\\n\\x1b\[2J\\u202e\n`,
		"events --field-selector involvedObject.name=box -o wide": `LAST SEEN .*MESSAGE .*NAME\n.* z\n.* a\n`,
	} {
		assert.Regexp(t, "^"+want+"$", s.do("get %s", line), line)
	}
	template := `jsonpath={range .items[*]}{.metadata.name}={.data}{"}\n"}{end}{.kind}`
	listed := start(t, farm(), "", "get", "cm", "-A", "-lapp=x", "-o", template, "--kubeconfig", s.kubeconfig)
	require.Equal(t, "a={\"k\":\"v\"}}\nb=}\nList", listed.succeeds(t))

	partial := s.run("get cm absent a -o name")
	partial.fails(t, 1, `configmaps "absent" not found`)
	require.Equal(t, "configmap/a\n", partial.stdout.String())
	s.run("get cm -o jsonpath={.items[9].kind}").fails(t, 1, "{.items[9].kind}: an index is out of range")
	s.run("get tsaks").fails(t, 1, `the server doesn't have a resource type "tsaks"; did you mean tasks.farm.example.com?`)
	s.run("get task absent -w").fails(t, 1, "not found")
	s.newUser("guest").run("get tasks -w").fails(t, 1, "forbidden")

	for line, want := range map[string]string{
		"get":               "want TYPE",
		"get cm/a b":        `"b": want TYPE/NAME`,
		"get cm a -A":       "a name needs --namespace",
		"get cm a -l app=x": "names cannot be combined",
		"get cm,tasks -w":   "--watch takes one type",
		"get cm -o csv":     "want wide, json, yaml, name or jsonpath=TEMPLATE",
		"get cm -w -o jsonpath={range.items[*]}{end}": "--watch applies the template to each object",
		"get cm --timeout soon":                       "want a duration such as",
		"get cm -o jsonpath={items}":                  "want a path that begins with a dot",
		"get cm -o jsonpath={.items":                  "no closing brace",
		"apply":                                       "want --filename",
		"apply -f a.yaml b.yaml":                      `"b.yaml"; put -f before each file`,
		"apply -f a.yaml --dry-run=local":             "client or server",
		"get cm --show-labels -o name":                "needs a table",
		"get cm --sort-by {}":                         "want a path such as",
		"delete cm":                                   "a --selector or --all",
		"delete cm --field-selector ,":                "a --selector or --all",
		"delete cm a --all":                           "names cannot be combined",
		"delete cm --all -l app=x":                    "--all cannot be combined",
		"delete cm --all -A -n default":               "choose one",
		"delete cm ..":                                "may not be '..'",
		"delete -f a.yaml -l app=x":                   "--filename cannot be combined",
		"wait cm/a":                                   "want --for",
		"wait cm/a --for=ready":                       "want create, delete, condition=",
		"wait cm/a --for=jsonpath={.data.k}=":         "want {.data.k}=VALUE",
		"wait cm/a --for=jsonpath={}":                 "want one path",
		"wait cm/a --for=delete --for=condition=A":    "cannot be combined",
	} {
		s.run("%s", line).fails(t, 2, want)
	}
}

func TestGetSorts(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	for name, data := range map[string]string{"a": "k: web-10", "b": "k: web-2", "c": "k: 1Gi", "d": "k: 20Mi", "e": "k: '-3'", "f": ""} {
		s.pipe(configMap("labels: {app: x}, name: "+name, data), "apply").succeeds(t)
	}
	require.Equal(t, "f e d c b a", s.do("get cm -l app=x --sort-by {.data.k} -o jsonpath={.items[*].metadata.name}"))
	require.Regexp(t, `^f .*\ne .*\nd `, s.do("get cm -l app=x --sort-by data.k --no-headers"))
	require.Regexp(t, `^b .*\na `, s.do("get cm a b --sort-by .data.k --no-headers"))
	s.run("get cm --sort-by .dta").fails(t, 1, "no object has the field .dta")
	s.run("get cm --sort-by .data.k -w").fails(t, 2, "--sort-by")
}

func TestTypesAreCompleted(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"get", "delete", "wait"} {
		require.Equal(t, "tasks\n:4\n", run(t, "__complete "+name+" t").succeeds(t), "4 means no files")
		require.Equal(t, ":4\n", run(t, "__complete "+name+" tasks t").succeeds(t))
	}
}

func (p *process) awaitOutput(t *testing.T, pattern string) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		require.Regexp(c, pattern, p.stdout.String(), "%s", &p.stderr)
	}, patience, 5*time.Millisecond)
}

func TestWatchSurvivesARestart(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	s.pipe(configMap("name: long-name", ""), "apply").succeeds(t)
	all, one := s.run("get cm -w"), s.run("get cm long-name -w -o jsonpath={.data.k};")
	all.awaitOutput(t, "long-name")
	one.awaitOutput(t, ";")
	s.stop().succeeds(t)
	all.await(t, "the watch was interrupted")

	s = startServer(t, s.dir, "--listen "+s.address)
	s.pipe(configMap("name: b", "k: other"), "apply").succeeds(t)
	all.awaitOutput(t, "\nb ")
	s.pipe(configMap("name: long-name", "k: v"), "apply").succeeds(t)
	all.awaitOutput(t, `^NAME        DATA   AGE\nlong-name   0 .*\nb           1 .*\nlong-name   1 .*\n$`)
	one.awaitOutput(t, "^;v;$")
	all.stop().succeeds(t)
}

func TestDelete(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	for _, metadata := range []string{"name: a", "name: b, labels: {app: x}", "name: c", "name: held, finalizers: [example.com/hold]"} {
		s.pipe(configMap(metadata, ""), "apply").succeeds(t)
	}
	require.Equal(t, `configmap "a" deleted from default namespace (server dry run)`+"\n", s.do("delete cm a --dry-run=server"))
	partial := s.run("delete cm absent a")
	partial.fails(t, 1, `configmaps "absent" not found`)
	require.Equal(t, `configmap "a" deleted from default namespace`+"\n", partial.stdout.String())
	require.Empty(t, s.do("delete cm a --ignore-not-found"))
	require.Equal(t, `configmap "b" deleted from default namespace`+"\n", s.do("delete cm -l app=x"))
	require.Equal(t, "No resources found\n", s.do("delete cm -l app=x"))

	s.do("delete cm held --wait=false")
	s.run("wait cm/held --for=delete --timeout 0").fails(t, 1, `it still exists, with the finalizers ["example.com/hold"]`)
	deletion := s.run("delete cm --all")
	deletion.awaitOutput(t, `"c" deleted.*\n.*"held" deleted`)
	deletion.stop().fails(t, 1, "configmap/held: it still exists")
	deletion = s.run("delete cm --all")
	deletion.awaitOutput(t, `"held" deleted`)
	s.patch(kind.ConfigMap.Kind(), "held", `{"metadata":{"finalizers":null}}`)
	deletion.succeeds(t)
	require.Empty(t, s.do("get cm"))
}

func TestDeleteOnlyWhatWasMeant(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	s.pipe(configMap("name: a, labels: {app: x}", "")+"---\n"+configMap("name: b, labels: {app: x}", ""), "apply").succeeds(t)
	for line, want := range map[string]string{ // as with shell variables that are not set
		"cm --all --namespace=":                            "--namespace is empty",
		"cm --selector= --field-selector=metadata.name!=z": "--selector is empty",
		"cm --field-selector= -l app=x":                    "--field-selector is empty",
		"cm --field-selector =":                            "want FIELD=VALUE",
		"cm --field-selector metadata.name!=z,!=":          "want FIELD=VALUE",
	} {
		s.run("delete %s", line).fails(t, 2, want)
	}
	s.pipe(configMap("name: a, namespce: test", ""), "delete").fails(t, 1, `unknown field "metadata.namespce"`)

	root := cli.New(farm()).Root
	cli.Finalize(root)
	deletion, _, err := root.Find([]string{"delete"})
	require.NoError(t, err)
	output, progress := io.Pipe()
	deletion.SetOut(progress)
	p := startTree(t, root, "", "delete", "cm", "-lapp=x", "--kubeconfig", s.kubeconfig)
	defer output.Close()
	_, err = output.Read(make([]byte, 1)) // the command has deleted a, and is blocked until the rest of that line is read
	require.NoError(t, err)
	s.do("delete cm/b")
	s.pipe(configMap("name: b", ""), "apply").succeeds(t)
	go func() { _, _ = io.Copy(io.Discard, output) }()
	p.fails(t, 1, "UID")
	require.Equal(t, "configmap/b\n", s.do("get cm -o name"), "the new b does not match the selector")
}

func TestWaitingWithoutListOrWatch(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	s.apply(`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: narrow},
  rules: [{apiGroups: [""], resources: [configmaps], verbs: [get, delete]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: narrow},
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: narrow}, subjects: [{kind: User, name: narrow}]}`)
	s.pipe(configMap("name: held, finalizers: [example.com/hold]", ""), "apply").succeeds(t)
	narrow := s.newUser("narrow")
	narrow.until("get cm/held -o name", "configmap/held")

	deletion := narrow.run("delete cm/held")
	deletion.await(t, "polling instead")
	deletion.stop().fails(t, 1, "configmap/held: it still exists")
	changed, gone := narrow.run("wait cm/held --for=jsonpath={.data.k}=v --timeout=-1s"), narrow.run("delete cm/held")
	changed.await(t, "polling instead")
	gone.await(t, "polling instead")
	s.patch(kind.ConfigMap.Kind(), "held", `{"data":{"k":"v"}}`)
	changed.succeeds(t)
	s.patch(kind.ConfigMap.Kind(), "held", `{"metadata":{"finalizers":null}}`)
	gone.succeeds(t)
}

func TestWait(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	running := s.run("wait task/a --for=create --for=jsonpath={.status.phase}=Running --timeout=-1s")
	labeled := s.run("wait cm -l app=x --for=create --timeout=-1s")
	s.pipe(fmt.Sprintf(aTask, "a", 1)+"\n---\n"+configMap("name: a, labels: {app: x}", "k: a=b"), "apply").succeeds(t)
	run(t, "agent --name box --data-dir "+t.TempDir()+" "+s.do("token create agent"))
	require.Equal(t, "task.farm.example.com/a condition met\n", running.succeeds(t))
	require.Equal(t, "configmap/a condition met\n", labeled.succeeds(t))

	for _, line := range []string{
		"task --all --for=jsonpath={.spec.cpus}=1", "task a --for=jsonpath=status.agent", "cm a --for=jsonpath={.data.k}=a=b",
		"task absent --for=delete", "task -l app=absent --for=delete",
	} {
		s.do("wait %s --timeout 0", line)
	}
	for line, want := range map[string]string{
		"task a --for=jsonpath={.status.phase}=Succeeded":        `timed out after 1ms: .status.phase is "Running", not "Succeeded"`,
		"task a --for=jsonpath={.absent} --for=jsonpath={.kind}": ".absent is not set",
		"task a --for=jsonpath={.status.*}=box":                  "values, not one",
		"task a --for=condition=Done":                            "it has no condition",
		"task a --for=delete":                                    "it still exists",
		"task absent --for=create":                               "it does not exist",
		"task absent --for=condition=Done":                       `"absent" not found`,
		"task -l app=absent --for=condition=Done":                "no matching resources found",
		"task -l app=absent --for=create":                        "no matching resources found",
		"tusk a --for=delete":                                    "doesn't have a resource type",
	} {
		s.run("wait %s --timeout 1ms", line).fails(t, 1, want)
	}
	partial := s.run("wait cm/absent cm/a --for=create --timeout 1ms")
	partial.fails(t, 1, "configmap/absent: timed out")
	require.Equal(t, "configmap/a condition met\n", partial.stdout.String())
	s.run("wait task/a --for=delete --timeout=-1s").stop().fails(t, 1, "canceled")
}

func TestWaitFailsAtOnceForAnEndedUnit(t *testing.T) {
	t.Parallel()
	s := startServer(t, t.TempDir(), "")
	const wait = "wait task/a --for=create --for=jsonpath={.status.phase}=Succeeded --timeout=-1s"
	early := s.run(wait)
	s.pipe(fmt.Sprintf(aTask, "a", 1), "apply").succeeds(t)
	app := farm()
	app.Agent.Runners = []agent.AnyRunner{agent.Runner[*task]{Kind: tasks, Run: func(context.Context, *agent.Task[*task]) error {
		return exitCode(3)
	}}}
	start(t, app, "", strings.Fields("agent --name box --data-dir "+t.TempDir()+" "+s.do("token create agent"))...)
	early.fails(t, 1, "it has ended as Failed: exit code 3")
	s.run(wait).fails(t, 1, "it has ended as Failed: exit code 3")
	s.do("wait task/a --for=jsonpath={.status.phase}=Failed")
}

// A kubeconfig that the user has not named may be that of a cluster in which the same words mean other objects.
func TestAnotherClusterIsNotUsedByDefault(t *testing.T) {
	s := startServer(t, t.TempDir(), "")
	s.pipe(configMap("name: a", "k: v"), "apply").succeeds(t)
	other := func(line string) *process {
		shops := kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Shop"))
		app := cli.App{Config: &controlplane.Config{Kinds: []*kind.Kind{shops.Kind()}}}
		return start(t, app, "{apiVersion: example.com/v1, kind: Shop, metadata: {name: a}}", strings.Fields(line)...)
	}
	t.Setenv("KUBECONFIG", s.kubeconfig)
	other("delete cm --all").fails(t, 1, "does not serve shops.example.com, so it is probably another cluster")
	require.Equal(t, "configmap/a\n", run(t, "get cm/a -o name").succeeds(t))
	require.Equal(t, "configmap/a\n", other("get cm/a -o name --kubeconfig "+s.kubeconfig).succeeds(t))
	other("apply -f - --kubeconfig "+s.kubeconfig).fails(t, 1, "but this binary does: restart the server")
}

func TestDeleteAnUnreadableObject(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	before := startServer(t, dir, "")
	before.pipe(fmt.Sprintf(aTask, "a", 1), "apply").succeeds(t)
	before.run("delete task/a --unreadable").fails(t, 1, "the object can be read")
	before.stop().succeeds(t)

	type changedSpec struct {
		CPUs []string `json:"cpus"`
	}
	changed := kind.Must(kind.Define[changedSpec, agent.UnitStatus]("farm.example.com/v1", "Task"))
	app := cli.App{Config: &controlplane.Config{Kinds: []*kind.Kind{changed.Kind()}}}
	after := start(t, app, "", "server", "--listen", "127.0.0.1:0", "--data-dir", dir)
	admin := user{t, after.await(t, `kubectl --kubeconfig (\S+) get`)}
	admin.run("delete task/a").fails(t, 1, "--unreadable sets that option")
	admin.run("delete task/a --unreadable --force").fails(t, 2, "--force")
	admin.do("delete task/a --unreadable")
	require.Empty(t, admin.do("get tasks"))
}
