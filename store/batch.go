package store

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"time"
)

// batch is what shares a Raft entry: commands, packed into it as they come, and what becomes of them. Who made it
// guards it with a lock until it is sealed. Then it belongs to whoever takes it out of the list of those that wait: the
// state machine when it runs it, or who ends it with an error.
type batch struct {
	entry     []byte // the entry, but for the number of commands
	count     int
	sealed    bool         // it takes no more commands, and the entry is complete
	repeated  bool         // it was, or will be, proposed more than once
	first     uint64       // the number of its first command; the others follow
	abandoned atomic.Int32 // commands for which nobody waits any more

	stride int     // commands of a part
	parts  []*part // in order; all but the last have stride commands
	noted  int     // commands that have run
	told   int     // parts of which those who wait know

	running chan struct{} // closed when it is the next one's turn; it is committed then, and runs
	passed  bool
}

// part is some neighbouring commands of a batch. Who waits for them is told when they have run, while the state machine
// goes on with the next ones: so callers make use of the other processors.
type part struct {
	done    chan struct{}
	results []result // one for each command, unless err is set
	err     error    // the commands' fate as a whole: ErrClosed, ErrUnknownOutcome, ...
}

// partCommands is how many commands a part has. To publish what they did takes as long as one of them, roughly.
const partCommands = 64

// paddedUvarint is the size of the numbers that are written after what they count.
const paddedUvarint = 5

// newBatch returns an empty one whose entry uses this memory, if it is enough.
func newBatch(memory []byte, stride int) *batch {
	b := &batch{entry: append(memory[:0], make([]byte, 1+paddedUvarint)...), stride: stride, running: make(chan struct{})}
	b.entry[0] = 1
	return b
}

// putPadded writes a number in the form of a varint that is longer than it needs to be.
func putPadded(p []byte, n uint64) {
	for i := range paddedUvarint - 1 {
		p[i] = byte(n>>(7*i)) | 0x80
	}
	p[paddedUvarint-1] = byte(n >> (7 * (paddedUvarint - 1)))
}

// add packs a command into the batch and returns its place there. If that makes the entry larger than limit, and it
// is not the only one, it is taken out again, and the place is -1.
func (b *batch) add(cmd *command, limit int) (at int) {
	start := len(b.entry)
	b.entry = append(b.entry, make([]byte, paddedUvarint)...)
	b.entry = cmd.encode(b.entry)
	if len(b.entry) > limit && b.count > 0 {
		b.entry = b.entry[:start]
		return -1
	}
	putPadded(b.entry[start:], uint64(len(b.entry)-start-paddedUvarint))
	b.entry[0] = max(b.entry[0], byte(cmd.kind.since()))
	if b.count%b.stride == 0 {
		b.parts = append(b.parts, &part{done: make(chan struct{})})
	}
	b.count++
	return b.count - 1
}

// seal completes the entry. From then on it is read only: Raft and its log may keep it.
func (b *batch) seal() {
	if !b.sealed {
		b.sealed = true
		putPadded(b.entry[1:], uint64(b.count))
	}
}

// fail tells all who wait that the commands have no result. It is called once, without a lock held, by who owns the batch.
func (b *batch) fail(err error) {
	for _, p := range b.parts {
		p.err = err
		close(p.done)
	}
}

// note takes in what became of the next command, and reports whether that completes a part. The state machine calls it,
// and then tell when others can see what the commands did.
func (b *batch) note(r *result) (complete bool) {
	p := b.parts[b.noted/b.stride]
	if p.results == nil {
		p.results = make([]result, 0, min(b.stride, b.count-b.noted))
	}
	p.results = append(p.results, *r)
	b.noted++
	return b.noted%b.stride == 0 || b.noted == b.count
}

// pass says that it is the next batch's turn, when half of the parts are told: the next one then has the callers of that
// half, and is on disk when the state machine has run the other.
func (b *batch) pass() {
	if !b.passed && b.told >= len(b.parts)/2 {
		b.passed = true
		close(b.running)
	}
}

// tell tells those who wait for a part that is complete.
func (b *batch) tell() {
	for b.told < len(b.parts) && (b.noted == b.count || b.noted/b.stride > b.told) {
		close(b.parts[b.told].done)
		b.told++
	}
	b.pass()
}

// runs reports whether it is the next one's turn.
func (b *batch) runs() bool {
	select {
	case <-b.running:
		return true
	default:
		return false
	}
}

// begins waits until it is the next one's turn, and returns false when that takes unusually long or turn is closed: then
// Raft should be asked, which tells of failures, but only of a success when all of the entry has run.
func (b *batch) begins(turn <-chan struct{}) bool {
	unusual := time.NewTimer(unusualWait)
	defer unusual.Stop()
	select {
	case <-b.running:
		return true
	case <-turn:
	case <-unusual.C:
	}
	return false
}

// unusualWait is after how long it is looked for what has become of an entry that does not run.
const unusualWait = 100 * time.Millisecond

// room returns memory for the next entry, after one of this size: as much as it is likely to need, and no more than some
// hundred kilobytes that it may not.
func room(last int) []byte { return make([]byte, 0, min(last+last/8, 512<<10)+1+2*paddedUvarint) }

// batches are those that wait to become entries. The last takes further commands unless it is sealed.
type batches []*batch

// add packs a command into the last one, or into one that fresh makes.
func (q *batches) add(cmd *command, limit int, fresh func() *batch) proposal {
	if n := len(*q); n > 0 && !(*q)[n-1].sealed {
		if at := (*q)[n-1].add(cmd, limit); at >= 0 {
			return (*q)[n-1].proposal(at)
		}
	}
	b := fresh()
	*q = append(*q, b)
	return b.proposal(b.add(cmd, limit))
}

// next takes the first one off, nil if there is none.
func (q *batches) next() *batch {
	if len(*q) == 0 {
		return nil
	}
	b := (*q)[0]
	(*q)[0] = nil
	if *q = (*q)[1:]; len(*q) == 0 {
		*q = nil
	}
	return b
}

// proposal is a command on its way: a place in a batch, or, without one, what has become of it.
type proposal struct {
	batch  *batch
	part   *part
	at     int // in the batch
	result result
	err    error
}

func (b *batch) proposal(at int) proposal {
	return proposal{batch: b, part: b.parts[at/b.stride], at: at}
}

// over reports whether it is known what has become of the command.
func (p *proposal) over() bool {
	if p.batch == nil {
		return true
	}
	select {
	case <-p.part.done:
		return true
	default:
		return false
	}
}

// wait returns what the state machine says. When ctx ends, the command may still be applied.
func (p *proposal) wait(ctx context.Context) (result, error) {
	if p.batch == nil {
		return p.result, p.err
	}
	if never := ctx.Done(); never == nil { // to wait for one thing costs less than for two
		<-p.part.done
	} else {
		select {
		case <-p.part.done:
		case <-ctx.Done():
			p.batch.abandoned.Add(1)
			return result{}, ctx.Err()
		}
	}
	if p.part.err != nil {
		return result{}, p.part.err
	}
	return p.part.results[p.at%p.batch.stride], nil
}

// encodeCommand packs one command into an entry.
func encodeCommand(cmd *command) []byte {
	return encodeEntry([][]byte{cmd.encode(nil)})
}

// appendTag writes what goes before a command that has a session and number.
func appendTag(p []byte, cmd *command) []byte {
	p = append(p, byte(commandTagged))
	p = binary.BigEndian.AppendUint64(p, cmd.session)
	p = binary.AppendUvarint(p, cmd.seq)
	return binary.AppendUvarint(p, cmd.ack)
}
