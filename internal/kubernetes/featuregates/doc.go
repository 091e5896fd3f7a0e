// Package featuregates lists the feature gates of Kubernetes 1.37 and parses --feature-gates. Keelson has no gates of
// its own: the API server reports these in its metrics, and the envtest binary acts on them.
package featuregates
