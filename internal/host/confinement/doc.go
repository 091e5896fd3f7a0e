// Package confinement has the default restrictions of the containers that run without a pod.
package confinement
