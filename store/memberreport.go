package store

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/keelson-dev/keelson/store/internal/encoding"
)

// What members tell each other every second. A later release may add to the end of either message; what an earlier one
// does not know it does not read.

// report is what a member answers a leader.
type report struct {
	supported, willing uint64 // versions: the newest that its release knows, and that it would have in use
	applied            uint64
	hashes             []checkpoint
	failure            string // why it has stopped, if it has
	unseen             bool   // nobody there sees what is committed without asking, see observers
	unpromotable       bool   // see member.promotable
	release            string
}

// renewsInMemory is a flag of every report. Without it, a leader of 896201d6 writes each renewal of a lease to the log. It can go once that
// release is no longer supported.
const renewsInMemory = 4

// proof is why a member must stop: after a number of commands, those who are right had this hash.
type proof struct{ applied, hash uint64 }

func (r *report) encode() []byte {
	p := binary.AppendUvarint(nil, r.supported)
	p = binary.AppendUvarint(p, r.willing)
	p = binary.AppendUvarint(p, r.applied)
	p = encoding.AppendBytes(p, []byte(r.failure))
	p = binary.AppendUvarint(p, uint64(len(r.hashes)))
	for _, c := range r.hashes {
		p = binary.AppendUvarint(p, c.applied)
		p = binary.BigEndian.AppendUint64(p, c.hash)
	}
	return encoding.AppendBytes(append(p, bit(r.unseen, 1)|bit(r.unpromotable, 2)|renewsInMemory), []byte(r.release))
}

func decodeReport(p []byte) (report, error) {
	d := encoding.Decoder{Rest: p}
	r := report{supported: d.Uint(), willing: d.Uint(), applied: d.Uint(), failure: string(d.Bytes())}
	for n := d.Count(); n > 0 && d.Err == nil; n-- {
		r.hashes = append(r.hashes, checkpoint{d.Uint(), d.Fixed()})
	}
	if d.Err == nil && len(d.Rest) > 0 {
		flags := d.Byte()
		r.unseen, r.unpromotable = flags&1 != 0, flags&2 != 0
	}
	if d.Err == nil && len(d.Rest) > 0 {
		r.release = string(d.Bytes())
	}
	slices.SortFunc(r.hashes, func(a, b checkpoint) int { return cmp.Compare(a.applied, b.applied) })
	return r, d.Err
}

func (t *table) encode(wrong *proof) []byte {
	p := binary.AppendUvarint(nil, t.term)
	p = binary.AppendUvarint(p, t.version)
	p = binary.AppendUvarint(p, t.applied)
	p = binary.AppendUvarint(p, uint64(len(t.asks)))
	for _, at := range t.asks {
		p = binary.AppendUvarint(p, at)
	}
	p = binary.AppendUvarint(p, uint64(len(t.members)))
	for i := range t.members {
		row := &t.members[i]
		p = encoding.AppendBytes(p, []byte(row.name))
		p = append(p, bit(row.known, 1)|bit(row.diverged, 2))
		p = binary.AppendUvarint(p, row.applied)
		p = binary.AppendUvarint(p, row.lag)
		p = encoding.AppendBytes(p, []byte(row.failure))
	}
	if wrong == nil {
		return append(p, 0)
	}
	p = binary.AppendUvarint(append(p, 1), wrong.applied)
	return binary.BigEndian.AppendUint64(p, wrong.hash)
}

func decodeTable(p []byte) (table, error) {
	d := encoding.Decoder{Rest: p}
	t := table{term: d.Uint(), version: d.Uint(), applied: d.Uint()}
	for n := d.Count(); n > 0 && d.Err == nil; n-- {
		t.asks = append(t.asks, d.Uint())
	}
	for n := d.Count(); n > 0 && d.Err == nil; n-- {
		row := tableRow{name: string(d.Bytes())}
		flags := d.Byte()
		row.known, row.diverged = flags&1 != 0, flags&2 != 0
		row.applied, row.lag, row.failure = d.Uint(), d.Uint(), string(d.Bytes())
		t.members = append(t.members, row)
	}
	if d.Byte() != 0 {
		t.wrong = &proof{d.Uint(), d.Fixed()}
	}
	if d.Err != nil {
		return table{}, d.Err
	}
	return t, nil
}
