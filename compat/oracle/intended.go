package oracle

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// intended is a difference in generated sequences that Keelson keeps on purpose.
type intended struct {
	// match is applied to three lines: the method and path of the step, the signature, and the detail.
	match  *regexp.Regexp
	reason string
}

var intendedFindings = []intended{
	{regexp.MustCompile(`\n(cause|warning) order\n`), "The causes and warnings are the same, but not their order or repetitions. kube-apiserver's order partly depends on Go's map iteration."},
	{regexp.MustCompile(`\nstatus (400|422), not 500: `),
		"A client's mistake is 400 or 422. kube-apiserver rejects it with 500, which clients retry."},
	{regexp.MustCompile(`\ncause text: patch: Invalid value`), "A patched object that cannot be decoded is quoted in part, not whole."},
	{regexp.MustCompile(`(?s)\n(long path\n|(cause text: |value of body.details.name|message of 422).*, Keelson .*[^"]{200}\.\.\.)`), "A value, name or path of more than 256 bytes is quoted in part."},
	{regexp.MustCompile(`\nextra body.details.causes\n.*"field":"patch"`), "A JSON patch that does not apply is rejected with the reason, which kubectl prints."},
	{regexp.MustCompile(`\nwarning about another version\n|\nmessage of 400: .*\n.*Keelson "the API version in the data|\nmessage of 400: .*\n.*(is registered for version|unknown conversion)|\n.*\n.*Keelson (400 )?"?patch \S+: apiVersion (and kind )?may not be`),
		"An object of another kind or version is rejected with what was expected. kube-apiserver names a line of its source, or decodes the other kind."},
	{regexp.MustCompile(`\nmessage of 400: .*APIService.*\n.*Go struct field`), "The message has the name of a Go type, which is not Keelson's."},
	{regexp.MustCompile(`\n.*\n.*Keelson.*the object can be read: delete it without|\nstatus 404, not 500: .*\n.*no unsafe deleter`),
		"An unsafe delete of a readable or missing object is rejected with advice or as not found, not with an internal error."},
	{regexp.MustCompile(`dryRun=All.*\nmessage of 409: .*\n.*StorageError`), "A dry run names the same storage key as a real write. kube-apiserver leaves out its prefix."},
	{regexp.MustCompile(`dryRun=All.*\nmissing body.metadata.resourceVersion\n|\nmissing body.metadata.selfLink\n`), "A response has what would be stored. In a dry run, and in an update that ends a deletion, kube-apiserver echoes fields that it would drop."},
	{regexp.MustCompile(`/services.*dryRun=All.*\n(value of .*[nN]odePort\n.*kube-apiserver 327[6-9]\d|value of .*healthCheckNodePort\n|.*\n.*Keelson.*(provided port is|failed to allocate))`),
		"A dry run allocates and checks node ports and cluster IPs as a real write does. kube-apiserver checks none and returns ports outside the range."},
	{regexp.MustCompile(`/status.*\nstatus 404, not (201|400|409|422|500)`), "A write to the status of a missing object is rejected. For some kinds, kube-apiserver creates the object."},
	{regexp.MustCompile(`/services/[^/]*/proxy.*\nstatus 404, not 503`), "The proxy reports a missing Service as not found. kube-apiserver reports that it has no endpoints."},
	{regexp.MustCompile(`/(attach|exec|portforward|log)\b.*\nmessage of 400: .*\n.*Keelson "(at least one of stdin|.*choose one of|.*command|.*port)`),
		"The options of a stream are checked before the node agent is asked, and an error lists the pod's containers."},
	{regexp.MustCompile(`(reviews|/token)\b.*\n(owner |(missing|value of|extra) .*managedFields|cause text: metadata: Invalid value)`), "A review or token is answered and not stored, so it has no managedFields."},
	{regexp.MustCompile(`/tokenreviews.*\nvalue of body.status.error\n`), "A TokenReview says what is wrong with the token."},
	{regexp.MustCompile(`(?s)^PATCH .*\n(patched object does not decode|status 422, not \d+: .*)\n.*cannot unmarshal number \d+ into`), "A patch with an integer that is too large is rejected. kube-apiserver's strategic merge wraps it around."},
	{regexp.MustCompile(`\ncause text: .*(pod updates may not change|status.devices: Duplicate value|\n.*Invalid value: [\[{].*field is immutable)`),
		"A changed object is quoted with the fields of its public Go type. kube-apiserver quotes its internal type, which orders them differently."},
	{regexp.MustCompile(`/jobs.*\ncause extra: metadata.labels: Invalid value: (a valid label|must be no more)`), "A name that is not a label value is also reported at the Job's own labels, which are those of its pods."},
	{regexp.MustCompile(`/apiservices\?watch.*\nmissing events.object.columnDefinitions`), "Only the first event of a watch has the columns. For this kind, kube-apiserver repeats them."},
	{regexp.MustCompile(`/ipaddresses.*\nvalue of \S*cells`), "A row has one cell per column. kube-apiserver adds an age for which it has no column."},
	{regexp.MustCompile(`\ncause missing: (requests|results).adminAccess: Forbidden`), "Admin access to devices is checked once the rest of the object is valid."},
	{regexp.MustCompile(`/bindings?\b.*\nstatus 422, not 201: metadata.(labels|annotations): `), "The labels and annotations of a Binding must be valid. kube-apiserver copies invalid ones to the pod, which then cannot be updated."},
	{regexp.MustCompile(`/tokenreviews.*\nmissing status.user`), "A TokenReview never echoes a user that the client sent."},
	{regexp.MustCompile(`^(PUT|PATCH|POST \S*/(replicationcontrollers|deviceclasses)).*\n(status 422, not 20.|cause (extra|text)): metadata.generateName: Invalid value`),
		"generateName must always be valid. For some kinds, kube-apiserver checks it only on create, or only if it generates a name."},
	{regexp.MustCompile(`\nwarning (missing|extra): .*\n.*Keelson.*\d more warnings`), "A response has at most 32 warnings and says how many more there are. Python's HTTP client rejects more than 100 headers."},
	{regexp.MustCompile(`\nonly 64 causes\n`), "An error lists at most 64 causes and says how many more there are."},
	{regexp.MustCompile(`\nextra body.items\n.*Keelson \[\]$`), "A list without items has an empty list of them, never null."},
	{regexp.MustCompile(`/admissionregistration.k8s.io/.*\ncause missing: \S*[eE]xpression: Invalid value`), "CEL expressions of policies and webhooks are compiled once the rest of the object is valid."},
	{regexp.MustCompile(`/flowcontrol.apiserver.k8s.io/.*\ncause missing: .*must equal the fixed value`), "The spec of a mandatory object is compared with its fixed value once it is valid."},
	{regexp.MustCompile(`^(PUT|PATCH) .*\n(status 422, not 200|cause extra): .*allowPrivilegeEscalation. to false and .Add. CAP_SYS`),
		"A pod template cannot combine CAP_SYS_ADMIN with allowPrivilegeEscalation: false. If it had the capability before, kube-apiserver accepts it, and then rejects its pods."},
	{regexp.MustCompile(`\ncause (missing|extra): service.name(space)?: Required value\n`), "The missing field of a webhook's service is named. kube-apiserver swaps name and namespace."},
	{regexp.MustCompile(`customresourcedefinitions.*\ncause text: (spec.versions: Invalid value: must (have exactly one|contain unique)|\S+: Invalid value: (only _ fields|must only have a single schema))`), "The error names the versions or the keyword. kube-apiserver quotes whole schemas in its internal Go form."},
	{regexp.MustCompile(`(?s)customresourcedefinitions.*\ncause text: .*selfType\d`), "kube-apiserver puts the current time in the CEL type names of a schema."},
	{regexp.MustCompile(`/resize.*\ncause missing: (metadata|ownerReferences|managedFields)\.`), "A resize never writes metadata. If it adds or removes a container, kube-apiserver also validates what was sent there."},
	{regexp.MustCompile(`customresourcedefinitions.*\ncause (missing|extra): .*contributed to estimated rule cost`), "Of equally costly rules, kube-apiserver names the first in the order of a Go map."},
	{regexp.MustCompile(`/widgets.*\nowner .*\n\S*k:\S*:\d{17}`), "An integer in the key of a list item stays exact in managedFields. kube-apiserver rounds it to a float, and loses the item."},
	{regexp.MustCompile(`/eviction.*\nstatus 409, not 504: `), "An eviction whose precondition does not hold fails at once. kube-apiserver retries it, and may time out."},
	{regexp.MustCompile(`^DELETE /api/v1/namespaces/[^/\s]*\nvalue of \S*finalizers\n`), "The finalizers of a deleted Namespace keep their order. kube-apiserver takes them from a Go map."},
	{regexp.MustCompile(`/widgets.*\nmessage of 400: .*\n(.*cannot be handled as a \w+: .*Invalid value){2}`), "Of several malformed embedded resources, kube-apiserver reports the first in the order of a Go map."},
	{regexp.MustCompile(`^PATCH \S*/resourceslices.*\nwarning text: unknown field`), "The path of an unknown field includes the keys of maps. kube-apiserver omits them for a strategic merge patch."},
	{regexp.MustCompile(`^(PUT|PATCH) \S*/services/.*\n(status 422, not 200|cause extra): spec.clusterIPs: Forbidden: may not be set for ExternalName`),
		"A Service cannot get a new clusterIP as it becomes ExternalName. kube-apiserver checks only clusterIPs, and stores any text."},
	{regexp.MustCompile(`/cronjobs/[^/]*/status.*\n(status 422, not 200|cause extra): metadata.finalizers: .*name is neither`),
		"A finalizer needs a domain in a write to the status too. kube-apiserver stores one without, and then rejects every update of the CronJob."},
	{regexp.MustCompile(`/(jobs|persistentvolumes|persistentvolumeclaims)(/.*\nresourceVersion unchanged is true, not false\n|\?watch.*\nvalue of body.events(.*\n.*"MODIFIED"}\], Keelson \[\]$|: ` + oneMoreModified() + `\n))`),
		"Defaults are stored at once. kube-apiserver applies a Job's labels and a volume's phase on reads, and stores them with the next write, even one that changes nothing."},
	{regexp.MustCompile(`/(jobs|replicationcontrollers)/[^/]*/status.*\n(extra body.|owner extra: )metadata.labels\n`),
		"In a write to the status, default labels come from the stored pod template. kube-apiserver may take them from the template that it then drops."},
	{regexp.MustCompile(`^PATCH .*\n((extra \S*\n.*Keelson nothing|owner extra: \S*\n\.status\S*(Time|At): .*)$|resourceVersion unchanged is true.*\n.*last\w+Time":null)`),
		"A patch keeps a zero timestamp that it does not name. kube-apiserver loses it in converting the object to JSON."},
	{regexp.MustCompile(`^(PUT|PATCH) \S*/replicationcontrollers/.*\nwarning (missing|extra|text): .*\n.*(spec\.template\.|"volume )`), "Warnings are about the new pod template. For this kind, kube-apiserver checks the old one."},
	{regexp.MustCompile(`^DELETE \S*Selector=.*\nstatus 422, not 400: .*\n.*Keelson 422 DeleteOptions|^GET .*\nmessage of 400: .*\n.*Keelson "(invalid resource version|Unable to convert to Table)|/log\?.*\nstatus 40[04], not 422: .*\nkube-apiserver 422 PodLogOptions|/(eviction|binding).*\nwarning missing: .ownerReferences`),
		"Of two unrelated mistakes in a request, Keelson reports the one and kube-apiserver the other."},
	{regexp.MustCompile(`/(poddisruptionbudgets|api/v1/\S*events|certificatesigningrequests).*\ncause extra: (metadata|ownerReferences)\.|/podcertificaterequests.*\ncause extra: .*\nKeelson status.*kube-apiserver \[\]$`), "Errors in metadata are reported with all others. For these kinds, kube-apiserver reports some of them only before or after the rest."},
	{regexp.MustCompile(`\nstatus 403, not 500: invalid resource name.*\n.*RuntimeClass`), "A pod whose runtimeClassName cannot be a name is rejected like one with an unknown class. kube-apiserver returns 500."},
	{regexp.MustCompile(`\ncause text: .*expected type of field.*\n.* is '' but`), "A CEL error names the expected type of a field. kube-apiserver names none."},
	{regexp.MustCompile(`(?s)/tokenreviews.*\n(missing body.status.(authenticated|audiences|user)|extra body.status.error)\n`), "A blank token is not authenticated. kube-apiserver reports it as authenticated, for the anonymous user."},
	{regexp.MustCompile(`/horizontalpodautoscalers.*\nvalue of \S*cells.*\n.*u003cnil`), "A metric without a value is shown as <unknown>. kube-apiserver shows Go's <nil>."},
	{regexp.MustCompile(`/statefulsets.*\ncause (missing|extra): (volumes.name|persistentVolumeClaim.claimName): Required value\n`),
		"The volumes that stand for volumeClaimTemplates are numbered in order. kube-apiserver numbers them in the order of a Go map."},
	{regexp.MustCompile(`/(deployments|daemonsets).*\n(status 4\d\d, not .*|patched object decodes|message of 400: .*)\n(\S+ )?kube-apiserver .*strconv.ParseInt`),
		"An annotation that must be an integer is rejected by validation. kube-apiserver fails to decode the object."},
	{regexp.MustCompile(`^POST \S*/(flowschemas|prioritylevelconfigurations).*\nowner extra: all fields\n`),
		"The status of a new object is dropped before its fields are tracked. kube-apiserver tracks none if a condition in that status has no type."},
	{regexp.MustCompile(`/autoscaling/v1/.*\n(owner .*\n\S*annotations|resourceVersion unchanged is true.*\n)`),
		"A status that a write drops changes no owners. In autoscaling/v1, kube-apiserver tracks the annotation that stands for that status."},
	{regexp.MustCompile(`^(PUT|PATCH) \S*/resourceslices/.*\n(owner \w+: spec.devices\n|resourceVersion unchanged.*\n.*"(taints|attributes)":)`),
		"In a ResourceSlice, a taint without timeAdded keeps its time, and an empty list of values equals none. kube-apiserver sets the current second, and counts the list as a change."},
	{regexp.MustCompile(`\ncause missing: \w+\.(user|defaultUser): Invalid value.*\nkube-apiserver \S*volumes\[`),
		"The file owners of a volume are a disabled feature, and are not validated. kube-apiserver validates them in a volume that it rejects for having two sources."},
	{regexp.MustCompile(`/widgets.*\nmessage of 500: .*\n(.*(errors:\\n|not declared in schema)){2}`), "structured-merge-diff finds errors in the order of a Go map, and stops at the first unknown field."},
	{regexp.MustCompile(`/widgets.*\nmessage of 400: .*\n.*Keelson .*Object '(Kind|apiVersion)' is missing`), "A custom resource without a kind or an apiVersion gets one message. kube-apiserver has three, depending on the field and on fieldValidation."},
}

const oneMoreGeneration = `value of body.metadata.generation\n.*kube-apiserver (2, Keelson 1|3, Keelson 2|4, Keelson 3|5, Keelson 4)$`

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

// intendedAfter apply only if the sequence has sent something. That is matched against a line for each step so far, with its path and changes.
var intendedAfter = []struct {
	sent *regexp.Regexp
	intended
}{
	{regexp.MustCompile(`(:""|:null).*\n$|` + lastSendsEmpty.String()), intended{regexp.MustCompile(`^(PUT|PATCH) \S*/(networkpolicies|\w+webhookconfigurations)/.*\n(` + oneMoreGeneration + `|resourceVersion unchanged is true)`),
		"An empty value equals none. For these kinds, kube-apiserver counts it as a new generation, although it stores the same spec."}},
	{regexp.MustCompile(lastSendsEmpty.String() + `|("\d+\.\d+(Gi)?"|:\d\d\.5\+).*\n$`), intended{regexp.MustCompile(`^(PUT|PATCH) /(api/|apis/[\w.]+/).*\n(owner \w+: |resourceVersion unchanged is true)`),
		"An empty value equals none, and 0.5 equals 500m. In an atomic list of a built-in kind, kube-apiserver compares Go values, and gives the list to the writer."}},
	{regexp.MustCompile(`(\[\{\}[,\]]|,\{\}\]|\]","value":\{\}|serviceaccounts.*"secrets|/flowcontrol.*conditions.*\n$)`), intended{regexp.MustCompile(`^(PUT|PATCH) /(api/|apis/[\w.]+/).*\nowner `),
		"A list item without a key does not affect the owners of other fields. kube-apiserver stops tracking all of them."}},
	{regexp.MustCompile(`/(secrets|configmaps).*:null`), intended{regexp.MustCompile(`/(secrets|configmaps)/.*\nresourceVersion unchanged is true`),
		"An empty value equals none. kube-apiserver stores null data in another form than empty data, and rewrites it with the next write."}},
	{regexp.MustCompile(`init-container.*\n$`), intended{regexp.MustCompile(`\n(extra |owner extra: )\S*(template\.)?metadata.annotations`),
		"A pod template keeps the obsolete init container annotations, so that a stored one stays the same. Its pods drop them."}},
	{regexp.MustCompile(`/widgets/.*"(labels|annotations|finalizers|ownerReferences)":(\{\}|\[\]).*\n$`), intended{regexp.MustCompile(`^PATCH .*\n(resourceVersion unchanged is true|missing metadata.managedFields.time\n)`),
		"An empty value equals none. kube-apiserver stores the empty labels of an applied custom resource and drops them on reads, so every such apply is a write."}},
	{regexp.MustCompile(`selfLink.*\n$`), intended{regexp.MustCompile(`^(PUT|PATCH) .*\n(resourceVersion unchanged is true|(missing|value of) metadata.managedFields.time\n)`),
		"A write whose only change is dropped, such as a selfLink, writes nothing. kube-apiserver may store the new time of its manager."}},
	{regexp.MustCompile(`"fieldsV1":[^{]|fieldsV1","value":[^{]`), intended{regexp.MustCompile(`\nowner `),
		"A template whose fieldsV1 is not an object does not affect the owners of other fields. kube-apiserver stops tracking all of them."}},
	{regexp.MustCompile(`dryRun.*\n$`), intended{regexp.MustCompile(`^DELETE .*\n(kind Status, not |object without a UID)`),
		"A dry run of a delete gets the response of a real one. If it removes the last finalizer, kube-apiserver returns the object, or an empty one."}},
	{regexp.MustCompile(`ExternalName`), intended{regexp.MustCompile(`/services/.*\n((missing |extra |owner \w+: |status 409, not |cause extra: ).*internalTrafficPolicy|resourceVersion unchanged|extra metadata.managedFields.time\n)`),
		"An ExternalName Service does not store internalTrafficPolicy. kube-apiserver stores it, and hides it in most responses."}},
	{regexp.MustCompile(`/nodes/\S*/status.*allocatable`), intended{regexp.MustCompile(`/nodes/.*\nresourceVersion unchanged is true`),
		"Defaults are stored at once. kube-apiserver fills an empty allocatable from capacity on reads, and stores it with the next write."}},
	{regexp.MustCompile(`(?s)/(resourceslices|devicetaintrules).*"taints?":`), intended{regexp.MustCompile(`^(PUT|PATCH) .*\n(` + oneMoreGeneration + `|value of \S*timeAdded\n.*kube-apiserver "TIME")`),
		"A device taint without timeAdded keeps its time. kube-apiserver sets the current second, which may be a new generation."}},
	{regexp.MustCompile(`"0001-01-01T`), intended{regexp.MustCompile(`^PATCH .*\n((owner \w+:|missing) \S*(timeAdded|Timestamp|volumeClaimTemplates)\n|resourceVersion unchanged is true|` + oneMoreGeneration + `)`),
		"A patch treats a zero timestamp like any other. kube-apiserver turns it into null in converting the object to JSON, which counts as a change."}},
	{regexp.MustCompile(`/eviction`), intended{regexp.MustCompile(`/pods\?watch.*\nvalue of body.events: .*, not .*MODIFIED \w+ \+ MODIFIED`),
		"An eviction is one write, so a crash cannot leave it half done. kube-apiserver sends one event for the condition and one for the deletion."}},
}

// lastSendsEmpty matches an empty list or map in the last step, or a map that a merge patch empties.
var lastSendsEmpty = regexp.MustCompile(`(:\[\]|:\{\}|\[\{.*:\{"[^"]*":null\}).*\n$`)

// changes returns what a step sends of its own. A removal counts as an empty list if the answer lacks what it was removed from.
func changes(step Step, answer any) string {
	edits := slices.Clone(step.Edits)
	for i, e := range edits {
		if path := SplitPath(e.Path); e.Remove && answer != nil && len(path) > 1 && At(answer, path[:len(path)-1]) == nil {
			edits[i].Value = []any{}
		}
	}
	switch {
	case len(edits) == 0:
		return text(step.Body)
	case step.From != "":
		return text(edits)
	}
	return text(step.Body) + text(edits)
}

// intendedReason returns why a finding about the last of the steps is intended, or "".
func intendedReason(steps Sequence, want Answer, f Finding) string {
	last := steps[len(steps)-1]
	found := last.Method + " " + last.Path + "\n" + f.Signature + "\n" + f.Detail
	for _, i := range intendedFindings {
		if i.match.MatchString(found) {
			return i.reason
		}
	}
	var sent strings.Builder
	for _, step := range steps[:len(steps)-1] {
		fmt.Fprintln(&sent, step.Path, changes(step, nil))
	}
	fmt.Fprintln(&sent, last.Path, changes(last, want.Body))
	for _, i := range intendedAfter {
		if i.match.MatchString(found) && i.sent.MatchString(sent.String()) {
			return i.reason
		}
	}
	return ""
}

// intendedAt returns the reason of the entry of differences that applies to this place in every answer, or "".
func intendedAt(d difference) string {
	if i := meant(d); i >= 0 {
		return differences[i].reason
	}
	return ""
}

// lenient reports whether Keelson accepted a request that kube-apiserver rejected. That is never intended: a test would pass falsely.
func lenient(want, got Answer) bool { return got.Succeeded() && !want.Succeeded() }
