// Package podresources adds up the requests and limits of a pod, and derives its QoS class.
package podresources
