package oracle

import (
	"regexp"
	"slices"
	"strings"
)

// FixedYear starts the timestamps that a Sequence sends. They are compared; all others are masked.
const FixedYear = "2001-"

var (
	uuids        = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
	ages         = regexp.MustCompile(`^(\d+[dhms])+$`)
	certificates = regexp.MustCompile(`X509SHA256=[0-9a-f]{64}`)
	generated    = regexp.MustCompile(`Bad_[a-z0-9]{5}`)
	programs     = regexp.MustCompile(`^kube-apiserver-v[\d.]+$`) // its name for itself when its file has that name
	last         = regexp.MustCompile(`(version: \d+, current: |in record \(|ResourceVersion in the precondition \(|ResourceVersion in (?:precondition|object meta): |\bresourceVersion\W+)\d+`)
	times        = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z`)
	suffixes     = regexp.MustCompile(`(-gen-)[a-z0-9]{5}`)
	clusterIPs   = regexp.MustCompile(`10\.96\.\d+\.\d+`)
	nodePorts    = regexp.MustCompile(`\b3(0[1-9]|[12]\d)\d\d\b|\b300(8[6-9]|9\d)\b`) // the part of the range that is allocated first
)

// settle replaces the values that differ between two runs of the same server: versions, identities, times, ages in tables, and allocated
// addresses and ports.
func settle(key string, v any) any {
	return mask(key, v, func(key string, v any) any {
		switch v := v.(type) {
		case string:
			switch key {
			case "resourceVersion", "uid", "token", "Etag", "clusterIP", "clusterIPs", "continue", "hash", "serverRelativeURL", "storageVersionHash":
				if v != "" && v != "None" {
					return strings.ToUpper(key)
				}
			}
			v = generated.ReplaceAllString(programs.ReplaceAllString(v, "kube-apiserver"), "Bad_NAME")
			return times.ReplaceAllString(maskText(key, v), "TIME")
		case float64:
			if key == "nodePort" && v > 0 {
				return "NODEPORT"
			}
		}
		return v
	})
}

// maskChosen is settle for a Sequence. It masks only values that the server chose, not those that a client sent.
func maskChosen(v any) any {
	return mask("", v, func(key string, v any) any {
		switch v := v.(type) {
		case string:
			isRevision := key == "resourceVersion" && v != "" && v != "0" && strings.Trim(v, "0123456789") == ""
			isToken := (key == "continue" || key == "token") && len(v) > 20
			if isRevision || isToken {
				return strings.ToUpper(key)
			}
			v = maskText(key, v)
			if strings.Contains(v, "-gen-") {
				v = suffixes.ReplaceAllString(v, "${1}SUFFIX")
			}
			if strings.Contains(v, "10.96.") {
				v = clusterIPs.ReplaceAllString(v, "CLUSTERIP")
			}
			if key == "cells" || key == "message" {
				v = nodePorts.ReplaceAllString(v, "NODEPORT")
			}
			if strings.Contains(v, "Z") {
				v = times.ReplaceAllStringFunc(v, func(t string) string {
					if strings.HasPrefix(t, FixedYear) {
						return t
					}
					return "TIME"
				})
			}
			return v
		case float64:
			isNodePort := key == "nodePort" || key == "healthCheckNodePort"
			if isNodePort && v >= 30086 && v <= 32767 {
				return "NODEPORT"
			}
		}
		return v
	})
}

// maskText masks ages, UIDs, fingerprints and revisions in a string.
func maskText(key, v string) string {
	if key == "cells" {
		v = ages.ReplaceAllString(v, "AGE")
	}
	if strings.Count(v, "-") >= 4 {
		v = uuids.ReplaceAllString(v, "UID")
	}
	if strings.Contains(v, "X509") {
		v = certificates.ReplaceAllString(v, "X509SHA256=SUM")
	}
	if strings.Contains(v, "ersion") || strings.Contains(v, "in record") {
		v = last.ReplaceAllString(v, "${1}REVISION")
	}
	return v
}

// mask returns a copy of v in which leaf has replaced each scalar.
func mask(key string, v any, leaf func(key string, v any) any) any {
	switch v := v.(type) {
	case map[string]any:
		out := make(map[string]any, len(v))
		for k, x := range v {
			out[k] = mask(k, x, leaf)
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i, x := range v {
			out[i] = mask(key, x, leaf)
		}
		// kube-apiserver returns these in the order of a Go map.
		unordered := key == "resourceRules" || key == "nonResourceRules" ||
			(key == "causes" && strings.Contains(text(out), `"FieldManagerConflict"`))
		if unordered {
			slices.SortFunc(out, func(a, b any) int { return strings.Compare(text(a), text(b)) })
		}
		return out
	}
	return leaf(key, v)
}
