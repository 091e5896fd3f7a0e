// Package yamlfile reads the YAML and JSON files that people write, with the same encodings and error messages for all.
//
// Unmarshal decodes a configuration file strictly. Documents splits a manifest. Text only converts the encoding, for line-based formats.
//
// A file may be UTF-8, or UTF-16 with a byte order mark, and may use any line endings. Errors give the line.
// The caller adds the name of the file.
package yamlfile
