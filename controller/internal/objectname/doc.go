// Package objectname derives the name of an object from that of another.
package objectname
