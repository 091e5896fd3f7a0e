// Package enrollment decides which machines become agents, and signs their certificates.
package enrollment

// Tested in agent and internal/tests/sets.
