// Package processpods decides which namespaces get no pods that run as processes. The scheduler and the kubelet share the rule.
package processpods
