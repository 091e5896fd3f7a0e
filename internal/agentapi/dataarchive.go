package agentapi

// ArchiveSubresource of an agent's object exports or imports lasting data. It needs a stream, with an ArchiveRequest in JSON as the
// parameter ArchiveParameter.
//
// The stream has the frames of exec. Stdout has an export, and Stdin an import, which an empty frame ends. Each Stderr frame has the name
// of a socket that was skipped. The Exit frame has an ArchiveResult, and nothing else means success. The client then ends the stream.
const (
	ArchiveSubresource = "keelson-data-archive"
	ArchiveParameter   = "request"

	// AwaitsStopFrame is the channel of an empty frame. It tells that the unit will not start again until the stream ends, and that the
	// export begins when the client has had its run restarted.
	AwaitsStopFrame byte = 32
)

// ArchiveRequest has either Export or Import.
type ArchiveRequest struct {
	// Export has the names that one directory may have: see DataTransfer.From.
	Export []string `json:"export,omitempty"`

	// AwaitStop means that a running unit is no error: see AwaitsStopFrame.
	AwaitStop bool `json:"awaitStop,omitempty"`

	// Import has the resource, namespace and name that the new directory is listed under.
	Import *DataOwner `json:"import,omitempty"`
}

// ArchiveResult is how an export or import has ended.
type ArchiveResult struct {
	Error string `json:"error,omitempty"`

	// Imported is the new directory. Verified means that the archive had a count and a digest.
	Imported DataDirectory `json:"imported,omitzero"`
	Verified bool          `json:"verified,omitempty"`
}
