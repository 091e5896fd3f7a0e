package oracle

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// values limits how the two sides of a difference may look. Its strings are regular expressions, and an empty one sets no limit.
type values struct {
	want, got string // the whole of kube-apiserver's and of Keelson's side
	ignore    string // the sides must be equal without the parts that match
}

func (v values) cover(want, got string) bool {
	if ignored := regexp.MustCompile(v.ignore); v.ignore != "" && ignored.ReplaceAllString(want, "") != ignored.ReplaceAllString(got, "") {
		return false
	}
	return whole(v.want, want) && whole(v.got, got)
}

// Patterns for the tables below.
const (
	wholeResponse   = `\.(status|type|body\..*)`
	noLines         = "()"
	address         = `\d+(\.\d+){3}:\d+`
	notReady        = `\{"effect":"NoSchedule","key":"node\.kubernetes\.io/not-ready"\}`
	quotedVersions  = `Invalid value: \[[^\n]*?\]: must (have exactly one version|contain unique version)`
	metricsGroup    = `,\{("metadata":\{)?"name":"metrics\.k8s\.io".*?"version":"v1beta1"\}\]\}`
	podGroupVersion = `,\{"groupVersion":"scheduling\.k8s\.io/v1beta1"[^}]*\}|` +
		`,\{"freshness":"Current","resources":\[\{"resource":"podgroups".*?"version":"v1beta1"\}`
	description  = `"description":"(\\.|[^"\\])*"`
	undocumented = `,\{` + description + `,"in":"query","name":"(shardSelector|ignoreStoreReadError\w+)","schema":\{[^}]*\}\}`
)

// differences lists the intended differences. None of them excuses accepting a request that kube-apiserver rejects.
var differences = []struct {
	request, at string // regular expressions for the whole name of the request and the whole place in its answer; no request means all
	status      int    // of Keelson's answer; 0 means the same as kube-apiserver's
	values      values // in JSON, or "nothing"
	reason      string
}{
	{at: `.*\.columnDefinitions\[\d+\]\.description`, values: values{got: `".+"`},
		reason: "Descriptions of columns are in Keelson's own words, and short."},
	{request: "create with resourceVersion|(get|watch|update) bad version|apply unknown field|machine strategic unknown directive|" +
		"wire apply (unknown field strict|deployment twice the name)", at: `\.status|\.body\.(code|reason)`, status: 400,
		reason: "What the client did wrong is 400 BadRequest. " +
			"kube-apiserver says 500 without a reason, which looks like its own failure in metrics and to who tries again."},
	{request: "patch json (test fails|missing path|bad op)", at: `\.body\.details\.causes`, values: values{want: "nothing",
		got: `\[\{"field":"patch".*`},
		reason: "An operation that does not apply is told with the reason, which kubectl prints."},
	{request: "patch json bad|wire patch json object|machine object as list of metadata", at: `\.body\.message`,
		values: values{ignore: `\[\]\w+\.\w+"$|( \(\*core\.ConfigMap\))?"$`},
		reason: "The message ends with the name of a Go type, which is not Keelson's."},
	{request: "machine (create (unknown kind|other version)|delete bad options)|wire delete protobuf of another kind",
		at: `\.body\.message`, values: values{want: ".* is registered for version .*",
			got: ".*(unknown conversion|does not match the expected API version|delete options: got a ).*"},
		reason: "What is sent is no object of this resource. " +
			"kube-apiserver names the line of its source that has the list of kinds; Keelson says what was expected."},
	{request: "machine patch kind", at: `\.status|\.body\.(code|reason|message|details)`, status: 400,
		reason: "A patch can't change what kind an object is, and the answer says so. " +
			"kube-apiserver reads the outcome as the other kind first, and complains of what it finds there."},
	{request: "patch merge (bad type|unknown field strict)|machine strategic bad type",
		at:     `\.body\.(message|details\.causes\[\d\]\.message)`,
		values: values{ignore: `Invalid value: \\".*\\": (cannot restore map from slice|json: cannot unmarshal array .*string)?`},
		reason: "The patched object is quoted in part, not whole."},
	{request: "watch expired", at: `\.body`, values: values{want: "nothing", got: `.*"code":410,.*"reason":"ResourceVersionTooLarge".*`},
		reason: "A watch from a version that has not happened gets 410, so that the client lists again. " +
			"kube-apiserver keeps silent until it has happened, and the changes until then are lost."},
	{request: "cr protobuf", at: `\.body\.message`, values: values{ignore: `, application/vnd\.kubernetes\.protobuf`},
		reason: "What is accepted for custom resources is told without protobuf, which isn't."},
	{request: "openapi v3 index method", at: wholeResponse, status: 405,
		reason: "Only GET and HEAD read the index. kube-apiserver does not look at the method."},
	{request: "review self|review other|wire token( review)?|access review .*", at: `\.body\.metadata\.managedFields`,
		values: values{got: "nothing"},
		reason: "A review is answered and not stored: nobody manages its fields."},
	{request: "whoami", at: `\.body\.status\.userInfo\.username`, values: values{got: `"keelson-admin"`},
		reason: "Administrators are called what their certificates say."},
	{request: "discovery api", at: `\.body\.serverAddressByClientCIDRs\[0\]\.serverAddress`, values: values{ignore: address},
		reason: "Each is reached at its own address."},
	{request: "discovery (aggregated )?apis|wire discovery as clients ask", at: `\.body\.(groups|items)`,
		values: values{ignore: metricsGroup + "|" + podGroupVersion},
		reason: "Keelson serves metrics.k8s.io itself; beside kube-apiserver another program does. It also has PodGroups on."},
	{request: "access review of nobody", at: `\.body\.(message|details\.causes\[\d\]\.message)`,
		values: values{ignore: `,\\"managedFields\\":\[.*?\}\]`},
		reason: "A review is answered and not stored, so a rejection quotes its metadata without managedFields."},
	{request: `access .*|pod\b.*`, at: `\.body(\.items\[\d+\])?\.spec\.serviceAccount(Name)?`, values: values{want: "nothing",
		got: `"default"`},
		reason: "Pods get the account default; kube-apiserver's plugin for that was switched off for the recording."},
	{request: "access encoded slash|wire path with a dot", at: wholeResponse, status: 400,
		reason: "Keelson refuses paths that have two readings."},
	{request: "access policy clusterroles", at: `\.body\.items\[(0|2|72)\]\.(rules|metadata\.managedFields\[0\]\.fieldsV1\.f:rules)`,
		values: values{want: "nothing"},
		reason: "admin, edit and view have their rules from the start; kube-apiserver leaves that to a controller."},
	{request: "access policy clusterroles", at: `\.body\.items\[61\]\.rules`,
		values: values{ignore: `,\{"apiGroups":\[[^]]*\],"resources":\["podgroups(/status)?"\][^}]*\}`},
		reason: "system:kube-scheduler may use PodGroups, which the recorded kube-apiserver had off."},
	{request: "crd two storage", at: `\.body\.(message|details\.causes\[\d\]\.message)`, values: values{ignore: quotedVersions},
		reason: "What is said about the versions of a definition names them; it does not repeat their schemas."},
	{at: `\.body\.rows`, values: values{want: "nothing", got: `\[\]`},
		reason: "A table without rows has an empty list of them, never null."},
	{request: "pvc?|wire delete volume", at: `\.body\.metadata\.(finalizers|deletion.*)`,
		values: values{want: `\["kubernetes.io/pvc?-protection"\]|0|"TIME"`, got: "nothing"},
		reason: "Keelson was asked without its controllers, so that nothing would take the finalizer away."},
	{request: "wire openapi of a group", at: `\.body\.paths\..*\.description`, values: values{got: `".+"`},
		reason: "Descriptions of operations and their parameters are in Keelson's own words."},
	{request: "wire openapi of a group", at: `\.body\.paths\..*\.parameters`, values: values{ignore: undocumented + "|" + description},
		reason: "The parameters shardSelector and ignoreStoreReadErrorWithClusterBreakingPotential are not documented."},
	{request: "wire log no container", at: `\.body\.message`, values: values{ignore: `, choose one of: \[c\]`},
		reason: "The containers that there are are named."},
	{request: "wire exec without a command", at: `\.status|\.body\.(code|reason|message)`, status: 400,
		reason: "A stream of nothing is refused before the node agent is asked."},
	{request: "wire list version with zeros", at: wholeResponse, status: 400,
		reason: "A version has no leading zeros: clients that compare versions rely on that."},
	{request: "wire list exact after forgetting", at: wholeResponse, status: 410,
		reason: "What the store has forgotten is 410 Expired. kube-apiserver answers from its cache until it has noticed."},
	{request: "wire delete what is left", at: `\.body\.items`, values: values{want: `\[\]`},
		reason: "A dry run is one also when only the query says so. kube-apiserver reads the body or the query, and deletes the object."},
	{request: "wire token review", at: `\.body\.status\.error`, values: values{got: `"invalid credentials: .*"`},
		reason: "What is wrong with a token is said."},
	{request: "wire root", at: `\.body\.paths`,
		values: values{ignore: `"/([^a]|apis/metrics\.k8s\.io|apis/scheduling\.k8s\.io/v1beta1)[^"]*",?`},
		reason: "Each lists its own health checks and other paths outside the API, and its own API groups."},
	{request: "wire version", at: `\.body\.(git\w+|buildDate|goVersion)`,
		reason: "Each tells of itself."},
	{request: "list (bad continue|continue with version)", at: `\.body\.message`, values: values{ignore: `character '[^']+'`},
		reason: "The text is that of encoding/json, and kube-apiserver 1.37 is built with an earlier Go."},
	{request: "wire issuer", at: `\.body\.(jwks_uri|id_token_signing_alg_values_supported\[0\])`,
		values: values{ignore: address + "|[RE]S256"},
		reason: "Each is reached at its own address, and signs with its own kind of key."},
	{request: "node", at: `\.body\.spec\.taints`, values: values{ignore: "," + notReady},
		reason: "The node controller taints nodes that are not ready; until it has seen a new node, nothing else would take the taint " +
			"away."},
}

// meantVariations lists the intended differences between answers to variations.
var meantVariations = []struct {
	name   string // a regular expression for the whole name
	values values // the lines that the other answer lacks
	reason string
}{
	{name: "binding to update: .*", values: values{want: "500 <nil>", got: "422 Invalid"},
		reason: "A Binding that makes no sense is 422 Invalid. kube-apiserver says the same words with 500 and no reason."},
	{name: `crd: spec\.versions.*`, values: values{ignore: quotedVersions},
		reason: "What is said about the versions of a definition names them; it does not repeat their schemas."},
	{name: `job: metadata\.name=.*`, values: values{want: noLines,
		got: `metadata\.labels: Invalid value: "\w+": must be no more than 63 bytes`},
		reason: "A name too long for a label is reported at the job's own labels too, which are those of its pods."},
	{name: `node: spec(-|\.taints.*)`, values: values{want: `\.body\.spec\.taints: [^\n]*`,
		ignore: `\[` + notReady + `\]|,` + notReady + "|nothing"},
		reason: "The node controller taints nodes that are not ready; until it has seen a new node, nothing else would take the taint " +
			"away."},
	{name: `pod: spec\.serviceAccountName(-|="")`, values: values{want: `(\.body\.spec\.serviceAccount(Name)?: nothing\n?)+`,
		ignore: `nothing|"default"`},
		reason: "The recorded kube-apiserver ran without its ServiceAccount plugin."},
	{name: `pod: spec\.serviceAccountName- & spec\.serviceAccount=other`,
		values: values{got: `403 Forbidden\n[^\n]*serviceaccount "other" not found`},
		reason: "The recorded kube-apiserver ran without its ServiceAccount plugin."},
	{name: `pod: metadata\.annotations\."kubernetes\.io/config\.mirror"=x`,
		values: values{got: `403 Forbidden\n[^\n]*a mirror pod may not reference service accounts`},
		reason: "The recorded kube-apiserver ran without its ServiceAccount plugin."},
	{name: `pod: spec\.schedulingGroup=.*`, values: values{want: noLines, got: `\.body\.spec\.schedulingGroup: [^\n]*`},
		reason: "PodGroups are on. The recorded kube-apiserver had its feature GenericWorkload off, as by default."},
	{name: `service: .*nodePort: (-1|80)\}.*`,
		values: values{got: `422 Invalid\nspec\.ports\[0\]\.nodePort: [^\n]*provided port is not in the valid range[^\n]*`},
		reason: "A dry run refuses what the real one would refuse."},
	{name: `service: .*clusterIP: 10\.0\.0\.1\}`,
		values: values{ignore: `the provided (IP \S+ is not in the valid range|network does not match the current range)[^\n]*`},
		reason: "A dry run rejects a cluster IP in the words of a real write."},
	{name: `validatingwebhook: .*\.service\.name(space)?(-|="")`, values: values{ignore: "(?m)name(space)?: Required value$"},
		reason: "The field that is missing is named; kube-apiserver names the other one of the two."},
}

// meant returns the index of the entry of differences that a difference between two answers belongs to, or -1.
func meant(d difference, want, got Answer) int {
	for i, m := range differences {
		applies := whole(m.request, d.request) && whole(m.at, d.at) && got.Status == cmp.Or(m.status, want.Status)
		if applies && !lenient(want, got) && m.values.cover(text(d.want), text(d.got)) {
			return i
		}
	}
	return -1
}

// meantVariation returns the index of the entry of meantVariations that covers all differences between two short answers, or -1.
func meantVariation(name, want, got string) int {
	w, g := strings.Split(want, "\n"), strings.Split(got, "\n")
	rejection := regexp.MustCompile(`^[45]\d\d\b`).MatchString
	if slices.ContainsFunc(w, rejection) && !slices.ContainsFunc(g, rejection) { // see lenient
		return -1
	}
	for i, m := range meantVariations {
		if whole(m.name, name) && m.values.cover(strings.Join(without(w, g), "\n"), strings.Join(without(g, w), "\n")) {
			return i
		}
	}
	return -1
}
