package oracle

import "regexp"

// differences are those that are meant. None of them excuses accepting a request that kube-apiserver rejects.
var differences = []struct {
	request, at *regexp.Regexp // whole name of the request, whole place in its answer
	reason      string
}{
	{every, regexp.MustCompile(`\.columnDefinitions\[\d+\]\.description$`), "Descriptions of columns are in Keelson's own words, and short."},
	{regexp.MustCompile(`^(create with resourceVersion|get bad version|watch bad version|update bad version|apply unknown field|machine strategic unknown directive|wire apply (unknown field strict|deployment twice the name))$`), regexp.MustCompile(`^(\.status|\.body\.(code|reason))$`),
		"What the client did wrong is 400 BadRequest. kube-apiserver says 500 without a reason, which looks like its own failure in metrics and to who tries again."},
	{regexp.MustCompile(`^patch json (test fails|missing path|bad op)$`), regexp.MustCompile(`^\.body\.details\.causes$`),
		"An operation that does not apply is told with the reason, which kubectl prints."},
	{regexp.MustCompile(`^(patch json bad|wire patch json object|machine object as list of metadata)$`), regexp.MustCompile(`^\.body\.message$`), "The message ends with the name of a Go type, which is not Keelson's."},
	{regexp.MustCompile(`^(machine (create (unknown kind|other version)|delete bad options)|wire delete protobuf of another kind)$`), regexp.MustCompile(`^\.body\.message$`),
		"What is sent is no object of this resource. kube-apiserver names the line of its source that has the list of kinds; Keelson says what was expected."},
	{regexp.MustCompile(`^machine patch kind$`), regexp.MustCompile(`^(\.status|\.body\.(code|reason|message|details))$`),
		"A patch can't change what kind an object is, and the answer says so. kube-apiserver reads the outcome as the other kind first, and complains of what it finds there."},
	{regexp.MustCompile(`^(patch merge (bad type|unknown field strict)|machine strategic bad type)$`), regexp.MustCompile(`^\.body\.(message|details\.causes\[0\]\.message)$`),
		"The patched object is quoted in part, not whole."},
	{regexp.MustCompile(`^watch expired$`), regexp.MustCompile(`^(\.status|\.body|\.headers\.Retry-After)$`),
		"A watch from a version that has not happened is refused, so that the client lists again. kube-apiserver keeps silent until it has happened, and the changes until then are lost."},
	{regexp.MustCompile(`^cr protobuf$`), regexp.MustCompile(`^\.body\.message$`), "What is accepted for custom resources is told without protobuf, which isn't."},
	{regexp.MustCompile(`^openapi v3 index method$`), every, "Only GET and HEAD read the index. kube-apiserver does not look at the method."},
	{regexp.MustCompile(`^(review self|review other|wire token( review)?)$`), regexp.MustCompile(`^\.body\.metadata\.managedFields$`), "A review is answered and not stored: nobody manages its fields."},
	{regexp.MustCompile(`^whoami$`), regexp.MustCompile(`^\.body\.status\.userInfo\.username$`), "Administrators are called what their certificates say."},
	{regexp.MustCompile(`^discovery api$`), regexp.MustCompile(`^\.body\.serverAddressByClientCIDRs\[0\]\.serverAddress$`), "Each is reached at its own address."},
	{regexp.MustCompile(`^(discovery (aggregated )?apis|wire discovery as clients ask)$`), regexp.MustCompile(`^\.body\.(groups|items)$`), "Keelson serves metrics.k8s.io itself; beside kube-apiserver another program does."},
	{regexp.MustCompile(`^access review `), regexp.MustCompile(`^\.body\.metadata\.managedFields$`), "A review is answered and not stored: there is nothing to manage."},
	{regexp.MustCompile(`^access review of nobody$`), regexp.MustCompile(`message$`), "The same, where the refusal quotes the metadata."},
	{regexp.MustCompile(`^access `), regexp.MustCompile(`\.spec\.serviceAccount(Name)?$`), "Pods get the account default; kube-apiserver's plugin for that was switched off for the recording."},
	{regexp.MustCompile(`^(access encoded slash|wire path with a dot)$`), every, "Keelson refuses paths that have two readings."},
	{regexp.MustCompile(`^access policy clusterroles$`), regexp.MustCompile(`^\.body\.items\[\d+\]\.(rules|metadata\.managedFields\[0\]\.fieldsV1\.f:rules)$`),
		"admin, edit and view have their rules from the start; kube-apiserver leaves that to a controller."},
	{regexp.MustCompile(`^crd two storage$`), regexp.MustCompile(`message$`), "What is said about the versions of a definition names them; it does not repeat their schemas."},
	{every, regexp.MustCompile(`^\.body\.rows$`), "A table without rows has an empty list of them, never null."},
	{regexp.MustCompile(`^pod\b`), regexp.MustCompile(`^\.body\.spec\.serviceAccount(Name)?$`), "The recorded kube-apiserver ran without its ServiceAccount plugin."},
	{regexp.MustCompile(`^(pvc?|wire delete volume)$`), regexp.MustCompile(`^\.body\.metadata\.(finalizers|deletion.*)$`), "Keelson was asked without its controllers, so that nothing would take the finalizer away."},
	{regexp.MustCompile(`^wire openapi of a group$`), regexp.MustCompile(`\.description$`), "Descriptions of operations and their parameters are in Keelson's own words."},
	{regexp.MustCompile(`^wire openapi of a group$`), regexp.MustCompile(`\.parameters$`), "Parameters that kube-apiserver serves only with alpha features switched on are left out."},
	{regexp.MustCompile(`^wire log no container$`), regexp.MustCompile(`^\.body\.message$`), "The containers that there are are named."},
	{regexp.MustCompile(`^wire exec without a command$`), regexp.MustCompile(`^(\.status|\.body\.(code|reason|message))$`), "A stream of nothing is refused before the node agent is asked."},
	{regexp.MustCompile(`^wire list version with zeros$`), every, "A version has no leading zeros: clients that compare versions rely on that."},
	{regexp.MustCompile(`^wire list exact after forgetting$`), every, "What the store has forgotten is 410 Expired. kube-apiserver answers from its cache until it has noticed."},
	{regexp.MustCompile(`^wire delete what is left$`), every, "A dry run is one also when only the query says so. kube-apiserver reads the body or the query, and deletes the object."},
	{regexp.MustCompile(`^wire token review$`), regexp.MustCompile(`^\.body\.status\.error$`), "What is wrong with a token is said."},
	{regexp.MustCompile(`^wire (root|version)$`), regexp.MustCompile(`^\.body\.(paths|git.*|buildDate)$`), "Each tells of itself."},
	{regexp.MustCompile(`^wire issuer$`), regexp.MustCompile(`^\.body\.(jwks_uri|id_token_signing_alg_values_supported\[0\])$`), "Each is reached at its own address, and signs with its own kind of key."},
	{regexp.MustCompile(`^node$`), regexp.MustCompile(`^\.body\.spec\.taints$`), "The node controller taints nodes that are not ready; until it has seen a new node, nothing else would take the taint away."},
}

// meantVariation is a difference that is meant between answers to variations.
type meantVariation struct {
	name   *regexp.Regexp // of the variation
	reason string
}

var meantVariations = []meantVariation{
	{regexp.MustCompile(`^binding to update: `), "A Binding that makes no sense is 422 Invalid. kube-apiserver says the same words with 500 and no reason."},
	{regexp.MustCompile(`^crd: spec\.versions(\[\d\])?(\.storage)?[-=]`), "What is said about the versions of a definition names them; it does not repeat their schemas."},
	{regexp.MustCompile(`^job: metadata\.name=a`), "A name too long for a label is reported at the job's own labels too, which are those of its pods."},
	{regexp.MustCompile(`^node: spec`), "The node controller taints nodes that are not ready; until it has seen a new node, nothing else would take the taint away."},
	{regexp.MustCompile(`^pod: (spec\.serviceAccountName|metadata\.annotations\."kubernetes\.io/config\.mirror")`), "The recorded kube-apiserver ran without its ServiceAccount plugin."},
	{regexp.MustCompile(`^pod: spec\.schedulingGroup=`), "PodGroups are on. The recorded kube-apiserver had its feature GenericWorkload off, as by default."},
	{regexp.MustCompile(`^service: .*(nodePort: (-1|80)|clusterIP: 10\.0\.0\.1)}`), "A dry run refuses what the real one would refuse."},
	{regexp.MustCompile(`^validatingwebhook: .*\.service\.name(space)?[-=]`), "The field that is missing is named; kube-apiserver names the other one of the two."},
}

var every = regexp.MustCompile("")

// meant gives the entry of differences that a difference belongs to, or -1.
func meant(d difference) int {
	for i, m := range differences {
		if m.request.MatchString(d.request) && m.at.MatchString(d.at) {
			return i
		}
	}
	return -1
}
