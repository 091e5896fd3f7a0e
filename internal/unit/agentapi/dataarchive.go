package agentapi

// ArchiveSubresource of an agent's object exports, imports or moves lasting data. It needs a stream, with an ArchiveRequest in JSON as the
// parameter ArchiveParameter.
//
// The stream has the frames of exec. Stdout carries an export, and Stdin an import, which ends with an empty frame. Each Stderr frame has
// the name of a socket that was skipped. The Exit frame has an ArchiveResult, and nothing else means success. The client then ends the
// stream.
const (
	ArchiveSubresource = "keelson-data-archive"
	ArchiveParameter   = "request"

	// AwaitsStopFrame is the channel of an empty frame. It signals that the unit will not start again until the stream ends, and that the
	// export begins when the client has had its run restarted.
	AwaitsStopFrame byte = 32
)

// The additional channels of a move.
const (
	// AcceptedFrame is empty. The target holds the new directory's name, so that an order to remove it waits for the stream's end.
	AcceptedFrame byte = 33 + iota

	// FilesFrame has the number of entries that the source has sent, in decimal.
	FilesFrame

	// ExportedFrame is empty, and follows the archive. The source then surrenders if the client ends Stdin.
	ExportedFrame

	// ProgressFrame carries a MoveProgress, for the caller. So does StepFrame, after which the move waits for a frame on Stdin.
	ProgressFrame
	StepFrame
)

// RestoredFrame has the DataDirectory of which a restored directory is a copy, in JSON. A Stderr frame describes any other entry.
const RestoredFrame = StepFrame + 1

// ArchiveRequest has one of Export, Import, Move, ListRestored and TakeRestored.
type ArchiveRequest struct {
	// Export has the names that one directory may have: see DataTransfer.From.
	Export []string `json:"export,omitempty"`

	// Owner is the DataOwner.Describe that an export names. The directory may still have the name of an earlier owner.
	Owner string `json:"owner,omitempty"`

	// AwaitStop means that a running unit is not an error: see AwaitsStopFrame.
	AwaitStop bool `json:"awaitStop,omitempty"`

	// Import has the resource, namespace and name that the new directory is listed under.
	Import *DataOwner `json:"import,omitempty"`

	// Move is served by the member, which sends an export and an import that are Part of it.
	Move *MoveRequest `json:"move,omitempty"`
	Part *DataMove    `json:"part,omitempty"`

	// Writer is that of ArchiveResult, for the target of a move.
	Writer *DataWriter `json:"writer,omitempty"`

	// ListRestored asks for a RestoredFrame for each directory that a backup tool has restored on the machine. TakeRestored is the name of
	// one, which then becomes an unowned directory, as by an import. Both need DataRecoveryFeature.
	ListRestored bool   `json:"listRestored,omitempty"`
	TakeRestored string `json:"takeRestored,omitempty"`

	// Check means that the agent only reports whether it could begin. For an import, that includes whether Bytes would fit.
	Check bool  `json:"check,omitempty"`
	Bytes int64 `json:"bytes,omitempty"`
}

// MoveRequest moves the current directory of an owner, unless that is no longer on From. The scheduler chooses if To is empty.
type MoveRequest struct {
	Owner DataOwner `json:"owner"`
	From  string    `json:"from"`
	To    string    `json:"to,omitempty"`
}

// MoveProgress has the fields of controlplane.DataMoveProgress.
type MoveProgress struct {
	Step  string `json:"step"`
	From  string `json:"from"`
	To    string `json:"to,omitempty"`
	Bytes int64  `json:"bytes,omitempty"`
	Files int64  `json:"files,omitempty"`
	Note  string `json:"note,omitempty"`
}

// Moved has the fields of controlplane.DataMoved.
type Moved struct {
	ID        string `json:"id"`
	Agent     string `json:"agent"`
	Unchanged bool   `json:"unchanged,omitempty"`
}

// ArchiveResult is the outcome of an export, import or move.
type ArchiveResult struct {
	Error string `json:"error,omitempty"`

	// Bytes follows the check of a move's source. It is the latest size of the directory, or 0 if that is unknown.
	Bytes int64 `json:"bytes,omitempty"`

	// Writer follows the same check, if the source has recorded one.
	Writer *DataWriter `json:"writer,omitempty"`

	// Imported is the new directory. Verified means that the archive had a count and a digest.
	Imported DataDirectory `json:"imported,omitzero"`
	Verified bool          `json:"verified,omitempty"`

	// Owner and Skipped are those of the dataarchive.Summary of an import.
	Owner   string   `json:"owner,omitempty"`
	Skipped []string `json:"skipped,omitempty"`

	// Moved is set with Error if the data has moved, but its unit has not become available again.
	Moved Moved `json:"moved,omitzero"`
}
