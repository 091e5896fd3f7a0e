// Package ownkinds prepares an application's own kinds to be served, so that their struct tags mean the same in a control plane and in a
// test kit. It links CEL, so what only declares kinds must not import it.
package ownkinds
