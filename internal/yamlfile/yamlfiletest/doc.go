// Package yamlfiletest lists the fields of a file format, so that a test fails when the format's owner adds one.
package yamlfiletest
