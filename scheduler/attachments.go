package scheduler

import "github.com/keelson-dev/keelson/internal/placement"

// These aliases keep the embedded fields unexported.
type (
	unitAttachment     = placement.Attachment[placement.Unit]
	targetAttachment   = placement.Attachment[placement.Target]
	workloadAttachment = placement.Attachment[placement.Reader]
)
