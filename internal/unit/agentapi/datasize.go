package agentapi

import "time"

// DataSizesPath begins the path at which an agent returns a DataSize by the name of each directory that it has measured, in JSON.
const DataSizesPath = "keelson-data-sizes"

// DataSize is the disk space that a directory of lasting data takes. It is never stored.
type DataSize struct {
	// Bytes is nil if the size is unknown.
	Bytes      *int64    `json:"bytes,omitempty"`
	MeasuredAt time.Time `json:"measuredAt,omitzero"`

	// Problem is why the size is unknown, or why Bytes is only a lower bound. It names no file.
	Problem string `json:"problem,omitempty"`
}
