// Package jsonpath parses and evaluates kubectl's dialect of JSONPath on JSON values, as in
// .status.conditions[?(@.type=="Ready")].status. Expressions are given without their braces. The messages of syntax errors are
// those of kube-apiserver. A Path is immutable and safe for concurrent use. Templates, such as range and end, find nothing.
//
// k8s.io/client-go/util/jsonpath is not used because package builtin needs the parser, and a control plane must not link client-go.
// That package also puts no bound on the cost of an expression, which the author of a CRD chooses.
package jsonpath
