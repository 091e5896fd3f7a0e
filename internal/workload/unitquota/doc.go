// Package unitquota holds the types that the admission plugin and the controller of ResourceQuotas share to count the resources of units.
// Package apiserver/quota computes the usage of a [Unit].
package unitquota
