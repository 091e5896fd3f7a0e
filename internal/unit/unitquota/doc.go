// Package unitquota has what the admission plugin and the controller of ResourceQuotas share in order to count the resources of units.
// Package apiserver/quota computes the usage of a [Unit].
package unitquota
