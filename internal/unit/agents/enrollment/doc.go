// Package enrollment decides which machines become agents, and signs their certificates.
package enrollment
