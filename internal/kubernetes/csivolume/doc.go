// Package csivolume says what volumes are to drivers of the Container Storage Interface, and what claims say of their growth. The cluster's half of a driver
// and the node's agent both do, and have to agree.
package csivolume
