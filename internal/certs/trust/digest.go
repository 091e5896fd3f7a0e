package trust

import (
	"crypto/sha256"
	"encoding/hex"
)

// Digest identifies the values of AnchorsKey and FormerKey, so that a machine can tell whether its copy is current.
func Digest(anchors, former string) string {
	sum := sha256.Sum256([]byte(anchors + former))
	return hex.EncodeToString(sum[:8])
}
