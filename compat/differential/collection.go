package main

import (
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"

	"github.com/keelson-dev/keelson/compat/oracle"
)

// collection is the family that creates objects with a common label, then lists, deletes or watches them.
func (c *catalog) collection(r *rand.Rand) oracle.Sequence {
	b := c.newBuilder(r, "list")
	if !b.resource.can("list") {
		return c.creates(r)
	}
	b.create(false)
	selector := "fieldSelector=metadata.name%3D" + nameOf(b.object)
	first := b.steps[0]
	canCreateMore := first.Method == http.MethodPost && nameOf(b.object) == "${id}" &&
		b.resource.inert == nil && b.resource.Name != "services"
	if canCreateMore {
		label := oracle.Edit{Path: "metadata.labels.sequence", Value: "${id}"}
		b.object = oracle.Apply(b.object, label)
		first.Body = b.object
		b.steps[0] = first
		first.Body = oracle.Apply(b.object, oracle.Edit{Path: "metadata.name", Value: "${id}-2"}, oracle.Edit{Path: "metadata.labels.n", Value: "2"})
		b.steps = append(b.steps, first)
		selector = "labelSelector=sequence%3D${id}" + url.QueryEscape(pick(r, "", "", "", "", ",n", ",!n", ",n in (1,2)", ",n notin (2)", ",n>1", ",n!=2", ",n in (", ",A_ b"))
	}
	unordered := false
	for range 2 {
		query := selector
		if chance(r, 40) {
			if field := url.QueryEscape(b.fieldRequirement()); strings.HasPrefix(query, "field") {
				query += "%2C" + field
			} else {
				query += "&fieldSelector=" + field
			}
		}
		switch n := r.IntN(100); {
		case n < 60:
			b.list(query)
		case n < 85:
			step := oracle.Step{Method: http.MethodDelete, Path: withQuery(b.resource.collection(), query)}
			// The order in which a collection's objects are deleted is unspecified. It would show in errors and events.
			unordered = strings.HasPrefix(selector, "label")
			if options := b.deleteOptions(); chance(r, 40) && (!unordered || !strings.Contains(compact(options), "preconditions")) {
				step.Body = options
			}
			b.steps = append(b.steps, step)
		default:
			b.change(b.resource, b.path, "metadata")
		}
	}
	if chance(r, 30) && !unordered {
		b.watch(selector)
	}
	b.cleanup()
	return b.steps
}

// fieldRequirement returns a requirement on a field that some kind can be selected by.
func (b *builder) fieldRequirement() string {
	fields := []string{"metadata.name", "metadata.namespace"}
	if chance(b.r, 15) {
		fields = append(fields, "spec.nodeName", "status.phase", "name", "type")
	}
	fields = append(fields, map[string][]string{
		"pods": {
			"spec.nodeName", "spec.host", "spec.restartPolicy", "spec.schedulerName", "spec.serviceAccountName", "spec.hostNetwork", "status.phase", "status.podIP",
			"status.podIPs", "status.nominatedNodeName",
		},
		"events": {
			"involvedObject.kind", "involvedObject.name", "involvedObject.uid", "regarding.kind", "regarding.name", "reason", "source", "type", "reportingComponent",
			"reportingController",
		},
		"services": {"spec.clusterIP", "spec.type"}, "nodes": {"spec.unschedulable"}, "secrets": {"type"}, "namespaces": {"status.phase"},
		"jobs": {"status.successful"}, "replicasets": {"status.replicas"}, "replicationcontrollers": {"status.replicas"}, "statefulsets": {"status.successful"},
		"certificatesigningrequests": {"spec.signerName"}, "clustertrustbundles": {"spec.signerName"}, "podcertificaterequests": {"spec.signerName", "spec.podName", "spec.nodeName"},
		"resourceslices": {"spec.nodeName", "spec.driver", "spec.pool.name"},
	}[b.resource.Name]...)
	field := pick(b.r, fields...)
	value, _ := oracle.At(b.object, oracle.SplitPath(field)).(string)
	if strings.Contains(value, "${") {
		value = "a"
	}
	return field + pick(b.r, "=", "==", "!=") + pick(b.r, value, value, "", "default", "false", "0")
}

func (b *builder) list(query string) {
	path := b.resource.collection()
	if chance(b.r, 25) {
		path = b.resource.prefix + "/" + b.resource.Name
	}
	step := oracle.Step{Method: http.MethodGet, Path: withQuery(path, query), Accept: b.accept("List")}
	if chance(b.r, 25) {
		step.Path = withQuery(step.Path, pick(b.r, "resourceVersion=${rv}", "resourceVersion=${firstRV}&resourceVersionMatch=Exact",
			"resourceVersion=${rv}&resourceVersionMatch=NotOlderThan", "resourceVersionMatch=Exact", "resourceVersion=x", "resourceVersionMatch=x&resourceVersion=1",
			"continue=x", "limit=-1", "limit=x", "sendInitialEvents=true", "includeObject=Object", "includeObject=None", "includeObject=x"))
		b.steps = append(b.steps, step)
		return
	}
	// Whether a full page has a continue token depends on the objects of other sequences, unless a second object matches.
	if query == "labelSelector=sequence%3D${id}" && len(b.steps) == 2 {
		page := step
		page.Path = withQuery(step.Path, "limit=1")
		b.steps = append(b.steps, page)
		step.Path = withQuery(step.Path, "limit=2", "continue=${continue}")
	}
	b.steps = append(b.steps, step)
}

// watch adds a watch that replays the events since the object was created.
func (b *builder) watch(selector string) {
	start := "resourceVersion=${firstRV}"
	if chance(b.r, 20) {
		start = pick(b.r, "sendInitialEvents=true&resourceVersionMatch=NotOlderThan", "sendInitialEvents=true", "resourceVersionMatch=Exact", "resourceVersion=")
	}
	b.steps = append(b.steps, oracle.Step{Method: http.MethodGet, Path: withQuery(b.resource.collection(), "watch=true", "timeoutSeconds=1", selector, start), Accept: b.accept("")})
}
