// Package shortlist abbreviates lists for messages.
package shortlist
