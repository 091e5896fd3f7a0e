// Package patching applies the JSON patches of mutating webhooks and policies.
package patching
