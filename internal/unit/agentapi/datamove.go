package agentapi

import "time"

// A move has two writers, which compare and swap its DataRecord. The driver is the member that serves the caller's request, and relays the
// files. The leader chooses the target, spends the set's budget, and cancels a move that its driver no longer renews.
//
// The data has the generation G on the source, and gets a greater one, N, on the target.
//
//	step           by      what has happened                            source's disk   target's disk
//	MoveRequested  driver  nothing                                      G
//	MovePlaced     leader  the target is chosen, and its room is kept   G
//	MoveChecked    driver  both agents have responded                   G
//	MoveStopped    leader  the unit is evicted, and cannot start        G               nothing, then staged files, then N
//	MoveCopied     driver  N is complete and durable                    G, surrendered  N
//	MoveDone       driver  N is current, and G is given up              surrendered     N
//
// From the first byte until it has surrendered, the source holds G, and so no run changes it whatever the store says. A failure of any
// party before MoveDone leads to MoveCanceled:
//
//   - Before MoveStopped, the unit has not noticed the move.
//   - From then on, the cancellation transfers G to a generation above N. The source renames it before the unit starts, which is the only
//     thing that undoes a surrender. The target removes staged files by itself, and N on an order.
//   - From MoveCopied on, the source may have surrendered, so N stays until the unit has been available on the source. Likewise, after
//     MoveDone, G stays until it has been available on the target. See DataCopy.MovedTo.
//
// So the greatest generation that is not surrendered is always complete and has the latest files, and a restored cluster adopts it from the
// agents' reports. If the backup has the move, it may have been completed since, so the leader cancels it only after those reports. If it
// lacks the move, G is renumbered before a unit uses it: see DataRequest.Offered. A unit whose current directory is surrendered waits.

// MoveStep is the progress of a DataMove.
type MoveStep int

// The steps, in order.
const (
	MoveRequested MoveStep = iota + 1
	MovePlaced
	MoveChecked
	MoveStopped
	MoveCopied
	MoveDone
	MoveCanceled
)

// MoveTimeout is how long a move lasts without a renewal.
const MoveTimeout = time.Minute

// DataMove is the latest move of an owner's data.
type DataMove struct {
	// ID is the store's revision at the request.
	ID       int64    `json:"id"`
	Step     MoveStep `json:"step"`
	Renewals int      `json:"renewals,omitempty"`

	// From is the generation on the source, and To that on the target, which is known from MoveStopped on.
	From int64 `json:"from"`
	To   int64 `json:"to,omitempty"`

	// Agent and Machine are the target. Until MovePlaced, Agent is what the caller has named, and may be empty.
	Agent   string `json:"agent,omitempty"`
	Machine string `json:"machine,omitempty"`

	// Rejected lists the targets that the scheduler has chosen, and whose checks have failed. Each returns the move to MoveRequested.
	Rejected []string `json:"rejected,omitempty"`

	// Note is what the move waits for, or why it was canceled.
	Note string `json:"note,omitempty"`
}

// Reject asks the leader to choose another target, unless this one is already rejected.
func (m *DataMove) Reject(target string) {
	if m.Agent == target {
		m.Step, m.Agent, m.Machine, m.Rejected = MoveRequested, "", "", append(m.Rejected, target)
	}
}

// Moving returns the move that is in progress, or nil.
func (r *DataRecord) Moving() *DataMove {
	if r.Move == nil || r.Move.Step >= MoveDone {
		return nil
	}
	return r.Move
}

// MoveSource returns the directory that is being moved, or nil if that is no longer the current one.
func (r *DataRecord) MoveSource() *DataCopy {
	if c := r.Current(); c != nil && r.Moving() != nil && c.Generation == r.Move.From {
		return c
	}
	return nil
}

// CommitMove makes the target's directory current. The move must be at MoveCopied, and have a MoveSource.
func (r *DataRecord) CommitMove() {
	m := r.Move
	r.MoveSource().MovedTo = m.To
	r.Put(DataCopy{Generation: m.To, Agent: m.Agent, Machine: m.Machine})
	r.renumberMoved(m.From, m.To)
	m.Step, m.Note = MoveDone, ""
}

// CancelMove leaves the data on the source. A move must be in progress.
func (r *DataRecord) CancelMove(why string) {
	m := r.Move
	if m.Step >= MoveStopped {
		left := DataCopy{Generation: m.To, Agent: m.Agent, Machine: m.Machine, Stray: true, Remove: m.Step < MoveCopied}
		if r.MoveSource() != nil {
			left.MovedTo = m.To + 1
			r.Take(r, m.From, left.MovedTo)
			r.renumberMoved(m.From, left.MovedTo)
			r.GivenUp = m.To
		}
		if r.Find(m.To) == nil {
			r.Put(left)
		}
	}
	m.Step, m.Note = MoveCanceled, why
}

// renumberMoved updates the record for data that gets another generation before its unit has been available.
func (r *DataRecord) renumberMoved(from, to int64) {
	for i, c := range r.Copies {
		if c.MovedTo == from {
			r.Copies[i].MovedTo = to
		}
	}
}

// SurrenderedData is a directory that its machine has surrendered to the generation To.
type SurrenderedData struct {
	DataDirectory `json:"directory"`
	To            int64 `json:"to"`
}
