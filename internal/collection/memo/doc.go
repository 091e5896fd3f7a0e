// Package memo keeps the results of costly pure functions, by the digest of their input.
package memo
