// Package imageref normalizes the names of container images, and matches them against the patterns of pull secrets and credential providers.
package imageref
