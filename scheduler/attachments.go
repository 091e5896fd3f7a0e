package scheduler

import (
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/workload/placement"
)

// These aliases keep the embedded fields unexported.
type (
	unitAttachment     = private.Fields[placement.Unit]
	targetAttachment   = private.Fields[placement.Target]
	workloadAttachment = private.Fields[placement.Reader]
)
