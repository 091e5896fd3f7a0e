// Package pullsecret reads the registry credentials in a Secret, and selects those for an image as Kubernetes does.
package pullsecret
