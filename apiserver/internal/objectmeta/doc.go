// Package objectmeta reads and writes the metadata of unstructured objects with the results of apimachinery's converter, but
// without reflection in the common cases.
package objectmeta

// Tested in apiserver.
