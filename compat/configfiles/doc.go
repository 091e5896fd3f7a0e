// Package configfiles checks that Keelson knows every field of the configuration files that k8s.io/apiserver defines.
package configfiles
