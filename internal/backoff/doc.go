// Package backoff computes the pauses between the retries of one loop. For the retries of many keys, see package workloop.
package backoff
