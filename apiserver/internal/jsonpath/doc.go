// Package jsonpath parses and evaluates kubectl's dialect of JSONPath on JSON values, as in
// .status.conditions[?(@.type=="Ready")].status. Expressions are given without their braces. The messages of syntax errors are
// those of kube-apiserver. A Path is immutable and safe for concurrent use. Templates, such as range and end, find nothing.
package jsonpath
