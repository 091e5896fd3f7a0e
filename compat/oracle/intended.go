package oracle

import (
	"fmt"
	"strings"
)

// intendedFindings are the differences in generated sequences that Keelson keeps on purpose. Any one of an entry's matches is enough.
var intendedFindings = []struct {
	reason  string
	matches []match
}{
	{"The causes and warnings are the same, but not their order or repetitions. " +
		"kube-apiserver's order partly depends on Go's map iteration.", []match{
		{signature: "(cause|warning) order$"},
	}},
	{"A client's mistake is 400 or 422. kube-apiserver rejects it with 500, which clients retry.", []match{
		{signature: "status (400|422), not 500: "},
	}},
	{"A patched object that cannot be decoded is quoted in part, not whole.", []match{
		{method: "PATCH", signature: "cause text: patch: Invalid value", field: "patch"},
	}},
	{"A value, name or path of more than 256 bytes is quoted in part.", []match{
		{signature: "long path$"},
		{signature: "cause text: |value of body.details.name|message of 422", detail: `, Keelson .*[^"]{200}\.\.\.`},
	}},
	{"A JSON patch that does not apply is rejected with the reason, which kubectl prints.", []match{
		{method: "PATCH", signature: "extra body.details.causes$", detail: `"field":"patch"`},
	}},
	{"An object of another kind or version is rejected with what was expected. " +
		"kube-apiserver names a line of its source, or decodes the other kind.", []match{
		{signature: "warning about another version$"},
		{signature: "message of 400: ", detail: `Keelson "the API version in the data|is registered for version|unknown conversion`},
		{method: "PATCH", signature: "patch of apiVersion$|status 400, not ",
			detail: `Keelson (400 )?patch \S+: apiVersion (and kind )?may not be`},
	}},
	{"The message has the name of a Go type, which is not Keelson's.", []match{
		{resource: "apiservices", signature: "message of 400: .*APIService", detail: "Go struct field"},
	}},
	{"The cause has the text of encoding/json, and kube-apiserver 1.37 is built with an earlier Go.", []match{
		{signature: "cause text: ", field: "metadata.annotations", detail: "Go struct field .*, Keelson .*Go struct field"},
	}},
	{"An unsafe delete of a readable or missing object is rejected with advice or as not found, not with an internal error.", []match{
		{method: "DELETE|POST", signature: "status |message of |cause |extra body.details",
			detail: "Keelson.*the object can be read: delete it without"},
		{method: "DELETE|POST", signature: "status 404, not 500: ", detail: "no unsafe deleter"},
	}},
	{"A dry run names the same storage key as a real write. kube-apiserver leaves out its prefix.", []match{
		{url: "dryRun=All", signature: "message of 409: ", detail: "StorageError.*, Keelson .*StorageError"},
	}},
	{"A response has what would be stored. " +
		"In a dry run, and in an update that ends a deletion, kube-apiserver echoes fields that it would drop.", []match{
		{url: "dryRun=All", signature: "missing ", field: "metadata.resourceVersion"},
		{method: "POST|PUT|PATCH", signature: "missing ", field: "metadata.selfLink"},
	}},
	{"A dry run allocates and checks node ports and cluster IPs as a real write does. " +
		"kube-apiserver checks none and returns ports outside the range.", []match{
		{resource: "services", url: "dryRun=All", signature: "value of ", field: "spec.ports.nodePort",
			detail: `kube-apiserver 327[6-9]\d`},
		{resource: "services", url: "dryRun=All", signature: "value of ", field: "spec.healthCheckNodePort"},
		{resource: "services", url: "dryRun=All", signature: "status 422, not 20|cause (extra|text): ",
			field: "spec.(ports.nodePort|healthCheckNodePort|clusterIPs?)", detail: "Keelson.*(provided port is|failed to allocate)"},
		{resource: "services", url: "dryRun=All", signature: "status 422, not [45]|cause missing: ",
			detail: "Keelson.*(provided port is|failed to allocate)"},
	}},
	{"A write to the status of a missing object is rejected. For some kinds, kube-apiserver creates the object.", []match{
		{method: "PUT|PATCH", resource: ".*/status", signature: "status 404, not (201|400|409|422|500)",
			detail: `Keelson 404 \S+ ".*" not found$`},
	}},
	{"The proxy reports a missing Service as not found. kube-apiserver reports that it has no endpoints.", []match{
		{resource: "services/proxy", signature: "status 404, not 503"},
	}},
	{"The options of a stream are checked before the node agent is asked, and an error lists the pod's containers.", []match{
		{resource: "pods/(attach|exec|portforward|log)", signature: "message of 400: ",
			detail: `Keelson "(at least one of stdin|.*choose one of|.*command|.*port)`},
	}},
	{"A review or token is answered and not stored, so it has no managedFields.", []match{
		{resource: `\w+reviews|serviceaccounts/token`, signature: "owner |cause text: metadata: Invalid value"},
		{resource: `\w+reviews|serviceaccounts/token`, signature: "(missing|value of|extra) ", field: "metadata.managedFields.*"},
	}},
	{"A TokenReview says what is wrong with the token.", []match{
		{resource: "tokenreviews", signature: "value of ", field: "status.error"},
	}},
	{"A patch with an integer that is too large is rejected. kube-apiserver's strategic merge wraps it around.", []match{
		{method: "PATCH", signature: `patched object does not decode$|status 422, not \d+: `,
			detail: `Keelson .*cannot unmarshal number \d+ into`},
	}},
	{"A changed object is quoted with the fields of its public Go type. " +
		"kube-apiserver quotes its internal type, which orders them differently.", []match{
		{resource: "pods", signature: "cause text: .*pod updates may not change", detail: ", Keelson .*pod updates may not change"},
		{resource: "resourceclaims", signature: "cause text: status.devices: Duplicate value"},
		{signature: "cause text: ", detail: `Invalid value: [\[{].*field is immutable.*, Keelson .*field is immutable`},
	}},
	{"A name that is not a label value is also reported at the Job's own labels, which are those of its pods.", []match{
		{resource: "jobs", signature: "cause extra: metadata.labels: Invalid value: (a valid label|must be no more)",
			field: "metadata.labels"},
	}},
	{"Only the first event of a watch has the columns. For this kind, kube-apiserver repeats them.", []match{
		{resource: "apiservices", url: `\?watch`, signature: "missing ", field: "events.object.columnDefinitions"},
	}},
	{"A row has one cell per column. kube-apiserver adds an age for which it has no column.", []match{
		{resource: "ipaddresses", signature: "value of ", field: ".*cells", detail: `cells: kube-apiserver \[`},
	}},
	{"Admin access to devices is checked once the rest of the object is valid.", []match{
		{resource: "resourceclaim(template)?s", signature: "cause missing: (requests|results).adminAccess: Forbidden"},
	}},
	{"The labels and annotations of a Binding must be valid. " +
		"kube-apiserver copies invalid ones to the pod, which then cannot be updated.", []match{
		{resource: "bindings|pods/binding", signature: "status 422, not 201: ", field: "metadata.(labels|annotations)"},
	}},
	{"A TokenReview never echoes a user that the client sent.", []match{
		{resource: "tokenreviews", signature: "missing status.user", sent: `^status\.user\.`, tie: sentField},
	}},
	{"generateName must always be valid. For some kinds, kube-apiserver checks it only on create, or only if it generates a name.", []match{
		{method: "PUT|PATCH", signature: "(status 422, not 20.|cause (extra|text)): metadata.generateName: Invalid value"},
		{method: "POST", resource: "replicationcontrollers|deviceclasses",
			signature: "(status 422, not 20.|cause (extra|text)): metadata.generateName: Invalid value"},
	}},
	{"A response has at most 32 warnings and says how many more there are. Python's HTTP client rejects more than 100 headers.", []match{
		{signature: "warning (missing|extra): ", detail: `Keelson.*\d more warnings`},
	}},
	{"An error lists at most 64 causes and says how many more there are.", []match{
		{signature: "only 64 causes$"},
	}},
	{"A list without items has an empty list of them, never null.", []match{
		{signature: "extra ", field: "items", detail: `Keelson \[\]$`},
	}},
	{"CEL expressions of policies and webhooks are compiled once the rest of the object is valid.", []match{
		{url: "^/apis/admissionregistration.k8s.io/", signature: `cause missing: \S*[eE]xpression: Invalid value`},
	}},
	{"The spec of a mandatory object is compared with its fixed value once it is valid.", []match{
		{resource: "flowschemas|prioritylevelconfigurations", signature: "cause missing: .*must equal the fixed value"},
	}},
	{"A pod template cannot combine CAP_SYS_ADMIN with allowPrivilegeEscalation: false. " +
		"If it had the capability before, kube-apiserver accepts it, and then rejects its pods.", []match{
		{method: "PUT|PATCH", signature: "(status 422, not 200|cause extra): .*allowPrivilegeEscalation. to false and .Add. CAP_SYS",
			field: ".*template.spec.*securityContext"},
	}},
	{"The missing field of a webhook's service is named. kube-apiserver swaps name and namespace.", []match{
		{signature: "cause (missing|extra): service.name(space)?: Required value$", field: ".*[cC]lientConfig.service.name(space)?"},
	}},
	{"The error names the versions or the keyword. kube-apiserver quotes whole schemas in its internal Go form.", []match{
		{resource: "customresourcedefinitions",
			signature: "cause text: spec.versions: Invalid value: must (have exactly one|contain unique)"},
		{resource: "customresourcedefinitions",
			signature: `cause text: \S+: Invalid value: (only _ fields|must only have a single schema)`},
	}},
	{"kube-apiserver puts the current time in the CEL type names of a schema.", []match{
		{resource: "customresourcedefinitions", signature: "cause text: ", detail: `selfType\d`},
	}},
	{"A resize never writes metadata. If it adds or removes a container, kube-apiserver also validates what was sent there.", []match{
		{resource: "pods/resize", signature: "cause missing: ", field: `metadata\..*`},
	}},
	{"Of equally costly rules, kube-apiserver names the first in the order of a Go map.", []match{
		{resource: "customresourcedefinitions", signature: "cause (missing|extra): .*contributed to estimated rule cost"},
	}},
	{"An integer in the key of a list item stays exact in managedFields. kube-apiserver rounds it to a float, and loses the item.", []match{
		{resource: "widgets", signature: "owner ", detail: `^\S*k:\S*:\d{17}`},
	}},
	{"An eviction whose precondition does not hold fails at once. kube-apiserver retries it, and may time out.", []match{
		{resource: "pods/eviction", signature: "status 409, not 504: "},
	}},
	{"The finalizers of a deleted Namespace keep their order. kube-apiserver takes them from a Go map.", []match{
		{method: "DELETE", resource: "namespaces", signature: "value of ", field: "metadata.finalizers", detail: `^\S+\[\d+\]: `},
	}},
	{"Of several malformed embedded resources, kube-apiserver reports the first in the order of a Go map.", []match{
		{resource: "widgets", signature: "message of 400: ", detail: `(.*cannot be handled as a \w+: .*Invalid value){2}`},
	}},
	{"The path of an unknown field includes the keys of maps. kube-apiserver omits them for a strategic merge patch.", []match{
		{method: "PATCH", resource: "resourceslices", signature: "warning text: unknown field"},
	}},
	{"A Service cannot get a new clusterIP as it becomes ExternalName. " +
		"kube-apiserver checks only clusterIPs, and stores any text.", []match{
		{method: "PUT|PATCH", resource: "services",
			signature: "(status 422, not 200|cause extra): spec.clusterIPs: Forbidden: may not be set for ExternalName"},
	}},
	{"A finalizer needs a domain in a write to the status too. " +
		"kube-apiserver stores one without, and then rejects every update of the CronJob.", []match{
		{resource: "cronjobs/status", signature: "(status 422, not 200|cause extra): metadata.finalizers: .*name is neither"},
	}},
	{"Defaults are stored at once. kube-apiserver applies a Job's labels and a volume's phase on reads, and stores them with the " +
		"next write, even one that changes nothing.", []match{
		{method: "PUT|PATCH", resource: "jobs|persistentvolume(claim)?s", signature: "resourceVersion unchanged is true"},
		{resource: "jobs|persistentvolume(claim)?s", url: `\?watch`, signature: "value of body.events",
			detail: `"MODIFIED"}\], Keelson \[\]$`},
		{resource: "jobs|persistentvolume(claim)?s", url: `\?watch`, signature: "value of body.events: " + oneMoreModified() + "$"},
	}},
	{"In a write to the status, default labels come from the stored pod template. " +
		"kube-apiserver may take them from the template that it then drops.", []match{
		{resource: "(jobs|replicationcontrollers)/status", signature: "extra |owner extra: ", field: "metadata.labels"},
	}},
	{"A patch keeps a zero timestamp that it does not name. kube-apiserver loses it in converting the object to JSON.", []match{
		{method: "PATCH", signature: "extra ", field: ".*(Time|At|Timestamp|timeAdded|notBefore|notAfter)", detail: "Keelson nothing$"},
		{method: "PATCH", signature: "owner extra: ", field: `status\..*(Time|At)`},
		{method: "PATCH", signature: "resourceVersion unchanged is true", detail: `last\w+Time":null`},
	}},
	{"Warnings are about the new pod template. For this kind, kube-apiserver checks the old one.", []match{
		{method: "PUT|PATCH", resource: "replicationcontrollers", signature: "warning (missing|extra|text): ",
			detail: `spec\.template\.|"volume `},
	}},
	{"Of two unrelated mistakes in a request, Keelson reports the one and kube-apiserver the other.", []match{
		{method: "DELETE", url: "Selector=", signature: "status 422, not 400: ", detail: "Keelson 422 DeleteOptions"},
		{method: "GET", signature: "message of 400: ", detail: `Keelson "(invalid resource version|Unable to convert to Table)`},
		{resource: "pods/log", signature: "status 40[04], not 422: ", detail: "^kube-apiserver 422 PodLogOptions"},
		{resource: "pods/(eviction|binding)|bindings", signature: "warning missing: .ownerReferences"},
	}},
	{"Errors in metadata are reported with all others. " +
		"For these kinds, kube-apiserver reports some of them only before or after the rest.", []match{
		{resource: "poddisruptionbudgets|certificatesigningrequests", signature: "cause extra: ", field: `metadata\..*`},
		{resource: "events", url: "^/api/v1/", signature: "cause extra: ", field: `metadata\..*`},
		{resource: "podcertificaterequests", signature: "cause extra: ", field: "status.*", detail: `kube-apiserver \[\]$`},
	}},
	{"A pod whose runtimeClassName cannot be a name is rejected like one with an unknown class. kube-apiserver returns 500.", []match{
		{resource: "pods", signature: "status 403, not 500: invalid resource name", detail: "RuntimeClass"},
	}},
	{"A CEL error names the expected type of a field. kube-apiserver names none.", []match{
		{signature: "cause text: .*expected type of field", detail: " is '' but"},
	}},
	{"A blank token is not authenticated. kube-apiserver reports it as authenticated, for the anonymous user.", []match{
		{resource: "tokenreviews", signature: "missing ", field: "status.(authenticated|audiences|user).*", answer: `"system:anonymous"`},
		{resource: "tokenreviews", signature: "extra ", field: "status.error", answer: `"system:anonymous"`},
	}},
	{"A metric without a value is shown as <unknown>. kube-apiserver shows Go's <nil>.", []match{
		{resource: "horizontalpodautoscalers", signature: "value of ", field: ".*cells", detail: "u003cnil.*, Keelson .*u003cunknown"},
	}},
	{"The volumes that stand for volumeClaimTemplates are numbered in order. " +
		"kube-apiserver numbers them in the order of a Go map.", []match{
		{resource: "statefulsets", signature: "cause (missing|extra): (volumes.name|persistentVolumeClaim.claimName): Required value$",
			sent: `^spec\.volumeClaimTemplates`, earlier: true},
	}},
	{"An annotation that must be an integer is rejected by validation. kube-apiserver fails to decode the object.", []match{
		{resource: "deployments|daemonsets", signature: `status 4\d\d, not |patched object decodes$|message of 400: `,
			detail: `^(\S+ )?kube-apiserver .*strconv.ParseInt`},
	}},
	{"The status of a new object is dropped before its fields are tracked. " +
		"kube-apiserver tracks none if a condition in that status has no type.", []match{
		{method: "POST", resource: "flowschemas|prioritylevelconfigurations", signature: "owner extra: all fields$",
			sent: `^status\.conditions`},
	}},
	{"A status that a write drops changes no owners. " +
		"In autoscaling/v1, kube-apiserver tracks the annotation that stands for that status.", []match{
		{url: "^/apis/autoscaling/v1/", signature: "owner ", field: "metadata.annotations(.autoscaling.*)?"},
		{url: "^/apis/autoscaling/v1/", signature: "resourceVersion unchanged is true",
			sent: `^status\b|^metadata\.annotations\."autoscaling\.`, earlier: true},
	}},
	{"In a ResourceSlice, a taint without timeAdded keeps its time, and an empty list of values equals none. " +
		"kube-apiserver sets the current second, and counts the list as a change.", []match{
		{method: "PUT|PATCH", resource: "resourceslices", signature: "owner ", field: "spec.devices", answer: `"(taints|attributes)":`},
		{method: "PUT|PATCH", resource: "resourceslices", signature: "resourceVersion unchanged", answer: `"(taints|attributes)":`},
	}},
	{"The file owners of a volume are a disabled feature, and are not validated. " +
		"kube-apiserver validates them in a volume that it rejects for having two sources.", []match{
		{signature: `cause missing: \w+\.(user|defaultUser): Invalid value`, field: `.*volumes\..*`},
	}},
	{"structured-merge-diff finds errors in the order of a Go map, and stops at the first unknown field.", []match{
		{resource: "widgets", signature: "message of 500: ", detail: `(.*(errors:\\n|not declared in schema)){2}`},
	}},
	{"A custom resource without a kind or an apiVersion gets one message. " +
		"kube-apiserver has three, depending on the field and on fieldValidation.", []match{
		{resource: "widgets", signature: "message of 400: ", detail: "Keelson .*Object '(Kind|apiVersion)' is missing"},
	}},
	{"A list item without a key does not affect the owners of other fields. kube-apiserver stops tracking all of them.", []match{
		{method: "PUT|PATCH", url: builtIn, signature: "owner ", sent: `\[\d+\]=\{\}$`, earlier: true, tie: writtenField},
		{method: "PUT|PATCH", resource: "serviceaccounts", signature: "owner ", sent: `^secrets\b`, earlier: true, tie: writtenField},
		{method: "PUT|PATCH", resource: "flowschemas|prioritylevelconfigurations", signature: "owner ", sent: `^status\.conditions`,
			tie: writtenField},
	}},
	{"An empty value equals none. " +
		"kube-apiserver stores null data in another form than empty data, and rewrites it with the next write that has none.", []match{
		{method: "PUT|PATCH", resource: "secrets|configmaps", signature: "resourceVersion unchanged is true",
			sent: `^(data|binaryData|stringData)\..*=null$`, earlier: true},
	}},
	{"A pod template keeps the obsolete init container annotations, so that a stored one stays the same. Its pods drop them.", []match{
		{signature: "extra |owner extra: ", field: ".*template.metadata.annotations.*",
			sent: `template\.metadata\.annotations\..*init-container`, tie: sentField},
	}},
	{"A write whose only change is dropped, such as a selfLink, writes nothing. " +
		"kube-apiserver may store the new time of its manager.", []match{
		{method: "PUT|PATCH", signature: "resourceVersion unchanged is true|(missing|value of) metadata.managedFields.time$",
			sent: `^metadata\.selfLink=`},
	}},
	{"A template whose fieldsV1 is not an object does not affect the owners of other fields. " +
		"kube-apiserver stops tracking all of them.", []match{
		{method: "POST|PUT|PATCH", signature: "owner ", sent: `\.metadata\.managedFields\[\d+\]\.fieldsV1(=[^{]|\[)`, earlier: true,
			tie: writtenField},
	}},
	{"A dry run of a delete gets the response of a real one. " +
		"If it removes the last finalizer, kube-apiserver returns the object, or an empty one.", []match{
		{method: "DELETE", url: "dryRun", signature: "kind Status, not |object without a UID$"},
		{method: "DELETE", signature: "kind Status, not |object without a UID$", sent: "^dryRun"},
	}},
	{"An ExternalName Service does not store internalTrafficPolicy. kube-apiserver stores it, and hides it in most responses.", []match{
		{resource: "services", signature: "missing |extra |owner |status 409, not 20|cause extra: ", field: "spec.internalTrafficPolicy",
			sent: externalName, earlier: true},
		{method: "PUT|PATCH", resource: "services", signature: "resourceVersion unchanged|extra metadata.managedFields.time$",
			answer: `"type":"ExternalName"`},
	}},
	{"Defaults are stored at once. " +
		"kube-apiserver fills an empty allocatable from capacity on reads, and stores it with the next write.", []match{
		{method: "PUT|PATCH", resource: "nodes", signature: "resourceVersion unchanged is true", via: "status",
			sent: `^status\.allocatable\b.*=(null|removed|\{\}|\[\])$`, earlier: true},
	}},
	{"A device taint without timeAdded keeps its time. kube-apiserver sets the current second, which may be a new generation.", []match{
		{method: "PUT|PATCH", resource: "resourceslices|devicetaintrules", signature: "value of body.metadata.generation$",
			detail: oneMoreGeneration, answer: `"taints?":`},
		{method: "PUT|PATCH", resource: "resourceslices|devicetaintrules", signature: "value of ",
			field: "spec.(devices.taints|taint).timeAdded", detail: `kube-apiserver "TIME"`},
	}},
	{"A patch treats a zero timestamp like any other. " +
		"kube-apiserver turns it into null in converting the object to JSON, which counts as a change.", []match{
		{method: "PATCH", signature: "owner |missing ", field: ".*(timeAdded|Timestamp|volumeClaimTemplates)", sent: zeroTime,
			earlier: true, tie: sentField},
		{method: "PATCH", signature: "resourceVersion unchanged is true", sent: zeroTime, earlier: true},
		{method: "PATCH", signature: "value of body.metadata.generation$", detail: oneMoreGeneration, sent: `^spec\..*` + zeroTime,
			earlier: true},
	}},
	{"An eviction is one write, so a crash cannot leave it half done. " +
		"kube-apiserver sends one event for the condition and one for the deletion.", []match{
		{resource: "pods", url: `\?watch`, signature: `value of body.events: .*, not .*MODIFIED \w+ \+ MODIFIED`, via: "eviction",
			sent: ".", earlier: true},
	}},
}

// Patterns that several matches share.
const (
	builtIn           = `^/(api/|apis/[\w.]+/)` // The group of a custom resource contains ${id}.
	oneMoreGeneration = "kube-apiserver (2, Keelson 1|3, Keelson 2|4, Keelson 3|5, Keelson 4)$"
	externalName      = `^spec\.type="ExternalName"$`
	zeroTime          = `="0001-01-01T`
)

// oneMoreModified matches the event types in a signature if kube-apiserver sent one more event, and one of its events is MODIFIED.
func oneMoreModified() string {
	var lengths []string
	for n := range 4 {
		for before := range n + 2 {
			lengths = append(lengths, fmt.Sprintf(`\w+ \w+( \+ \w+ \w+){%d}, not (\w+ \w+ \+ ){%d}MODIFIED \w+( \+ \w+ \w+){%d}`, n, before, n+1-before))
		}
	}
	return "(" + strings.Join(lengths, "|") + ")"
}
