package oracle

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMatchesAreWellFormed(t *testing.T) {
	for _, i := range intendedFindings {
		require.NotEmpty(t, i.matches, i.reason)
		for _, m := range i.matches {
			require.NotEmpty(t, m.signature, i.reason)
			require.True(t, m.sent != "" || (m.via == "" && !m.earlier && m.tie == anyField), "these fields need a trigger: %s", i.reason)
			for _, pattern := range []string{m.method, m.resource, m.url, m.signature, m.field, m.detail, m.answer, m.sent, m.via} {
				_, err := regexp.Compile(pattern)
				require.NoError(t, err, i.reason)
			}
		}
	}
}

// sequenceOf parses lines of a method, a path and a body. A path without a leading slash is in the core group's default namespace.
func sequenceOf(lines ...string) (out Sequence) {
	for _, line := range lines {
		method, rest, _ := strings.Cut(line, " ")
		path, body, _ := strings.Cut(rest, " ")
		if !strings.HasPrefix(path, "/") {
			path = "/api/v1/namespaces/default/" + path
		}
		step := Step{Method: method, Path: path, Body: parse([]byte(body))}
		if strings.HasPrefix(body, "[") {
			step.Type = "application/json-patch+json"
		}
		out = append(out, step)
	}
	return out
}

func accepted(body string) Answer { return Answer{Status: 200, Body: parse([]byte(body))} }

func unchanged(body string) Answer {
	return Answer{Status: 200, Body: parse([]byte(body)), Unchanged: true}
}

func rejected(code int, field, message string) Answer {
	causes := []any{map[string]any{"field": field, "message": message}}
	return Answer{Status: code, Body: map[string]any{"message": field + ": " + message, "details": map[string]any{"causes": causes}}}
}

// owned is an object in which a manager owns one field of the spec.
func owned(manager, field string) Answer {
	return accepted(`{"metadata":{"managedFields":[{"manager":"` + manager + `","fieldsV1":{"f:spec":{"f:` + field + `":{}}}}]}}`)
}

// outcome is a sequence with the answers of kube-apiserver and Keelson to its last step.
type outcome struct {
	steps     Sequence
	want, got Answer
}

// TestIntendedReach starts from an intended difference, and plants others that resemble it. Those keep what they do not replace.
func TestIntendedReach(t *testing.T) {
	const (
		external  = `{"spec":{"type":"ExternalName"}}`
		clusterIP = `{"spec":{"type":"ClusterIP"}}`
		keyless   = `POST pods {"metadata":{"name":"a"},"spec":{"volumes":[{}]}}`
		fieldsV1  = `PUT replicationcontrollers/a {"spec":{"template":{"metadata":{"managedFields":[{"fieldsV1":7}]}}}}`
		zero      = `PUT pods/a {"spec":{"timeAdded":"0001-01-01T00:00:00Z"}}`
		addZero   = `PATCH pods/a [{"op":"add","path":"/spec/timeAdded","value":"0001-01-01T00:00:00Z"}]`
		hostname  = `PATCH pods/a {"spec":{"hostname":"h"}}`
		replicas  = `PATCH replicationcontrollers/a {"spec":{"replicas":1}}`
		service   = "PUT services/a " + external
		anonymous = `{"status":{"authenticated":true,"user":{"username":"system:anonymous"}}}`
		reviews   = "POST /apis/authentication.k8s.io/v1/tokenreviews {}"
	)
	for name, c := range map[string]struct {
		intended outcome
		planted  map[string]outcome
	}{
		"zero timestamp in a JSON patch": {
			outcome{sequenceOf(addZero), owned("a", "timeAdded"), owned("b", "timeAdded")},
			map[string]outcome{"another field": {want: owned("a", "hostname"), got: owned("b", "hostname")}}},
		"item without a key": {outcome{sequenceOf(keyless, hostname), owned("a", "hostname"), owned("b", "hostname")},
			map[string]outcome{
				"a field that was not written": {want: owned("a", "subdomain"), got: owned("b", "subdomain")},
				"another object":               {steps: sequenceOf(keyless, `PATCH pods/b {"spec":{"hostname":"h"}}`)},
				"another resource":             {steps: sequenceOf(keyless, `PATCH services/a {"spec":{"hostname":"h"}}`)},
				"a dry run":                    {steps: sequenceOf(strings.Replace(keyless, "pods", "pods?dryRun=All", 1), hostname)},
			}},
		"fieldsV1 of a template": {
			outcome{sequenceOf(fieldsV1, replicas), owned("a", "replicas"), owned("b", "replicas")},
			map[string]outcome{
				"a field that was not written": {want: owned("a", "selector"), got: owned("b", "selector")},
				"another object":               {steps: sequenceOf(fieldsV1, `PATCH replicationcontrollers/b {"spec":{"replicas":1}}`)},
			}},
		"ExternalName, version": {outcome{sequenceOf(service, "PATCH services/a {}"), accepted(external), unchanged(external)},
			map[string]outcome{"another type by now": {want: accepted(clusterIP), got: unchanged(clusterIP)}}},
		"ExternalName, policy": {
			outcome{sequenceOf(service, "GET services/a"), accepted(`{"spec":{"internalTrafficPolicy":"Local"}}`), accepted(`{"spec":{}}`)},
			map[string]outcome{
				"another field":  {want: accepted(`{"spec":{"externalTrafficPolicy":"Local"}}`)},
				"another object": {steps: sequenceOf(service, "GET services/b")},
			}},
		"null data": {outcome{sequenceOf(`PUT secrets/a {"data":{"k":null}}`, "PATCH secrets/a {}"), accepted("{}"), unchanged("{}")},
			map[string]outcome{
				"another field":  {steps: sequenceOf(`PUT secrets/a {"type":null}`, "PATCH secrets/a {}")},
				"another object": {steps: sequenceOf(`PUT configmaps/a {"data":{"k":null}}`, "PATCH secrets/a {}")},
			}},
		"zero time": {outcome{sequenceOf(zero, "PATCH pods/a {}"), owned("a", "timeAdded"), owned("b", "timeAdded")},
			map[string]outcome{
				"another field":  {want: owned("a", "otherTimestamp"), got: owned("b", "otherTimestamp")},
				"another object": {steps: sequenceOf(zero, "PATCH pods/b {}")},
			}},
		"node port of a dry run": {
			outcome{sequenceOf("POST services?dryRun=All {}"), accepted("{}"),
				rejected(422, "spec.ports[0].nodePort", "provided port is not valid")},
			map[string]outcome{
				"another field": {got: rejected(422, "spec.selector", "provided port is not valid")},
				"a real write":  {steps: sequenceOf("POST services {}")},
			}},
		"blank token": {outcome{sequenceOf(reviews), accepted(anonymous), accepted(`{"status":{}}`)},
			map[string]outcome{"another user": {want: accepted(strings.Replace(anonymous, "system:anonymous", "alice", 1))}}},
		"table without rows": {outcome{sequenceOf("GET pods"), accepted(`{"rows":null}`), accepted(`{"rows":[]}`)},
			map[string]outcome{"a lost row": {want: accepted(`{"rows":[{}]}`)}, "an extra row": {got: accepted(`{"rows":[{}]}`)}}},
		"a client's mistake": {outcome{sequenceOf("POST pods {}"), rejected(500, "spec", "bad"), rejected(422, "spec", "bad")},
			map[string]outcome{"accepted": {got: accepted("{}")}}},
	} {
		t.Run(name, func(t *testing.T) {
			found, _ := Diff(c.intended.steps, c.intended.want, c.intended.got)
			require.NotEmpty(t, found)
			for _, f := range found {
				require.NotEmpty(t, f.Reason, "%s: %s", f.Signature, f.Detail)
			}
			for name, p := range c.planted {
				if p.steps == nil {
					p.steps = c.intended.steps
				}
				if p.want.Status == 0 {
					p.want = c.intended.want
				}
				if p.got.Status == 0 {
					p.got = c.intended.got
				}
				found, _ := Diff(p.steps, p.want, p.got)
				require.NotEmpty(t, found, name)
				for _, f := range found {
					require.Empty(t, f.Reason, "%s: %s", name, f.Detail)
				}
			}
		})
	}
}
