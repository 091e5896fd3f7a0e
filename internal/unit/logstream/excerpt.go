package logstream

import (
	"encoding/binary"
	"errors"
	"math"
)

// maxMarks keeps an index within the 64 KiB that a gzip header has for it. Earlier lines lose their times.
const maxMarks = 8192

// Excerpt is the end of a log.
type Excerpt struct {
	Offset int64 // of Text
	Text   []byte
	Index
}

// Index describes an excerpt. Logs that release 2ca0ad0b has saved have none.
type Index struct {
	Start     int32 // UnitStatus.Starts during the last run, or 0 if that is not known
	Failed    bool  // that run has failed
	RunOffset int64 // where its output begins
	Marks     []Mark
}

// CopyTo writes the excerpt. With Options.Previous, it writes only the last run.
func (e *Excerpt) CopyTo(w *Writer) error {
	first, end := int64(0), e.Offset+int64(len(e.Text))
	if w.Previous {
		first = min(e.RunOffset, end)
	}
	at, err := w.Begin(first, end)
	if err == nil {
		err = w.Gap(at, e.Offset)
	}
	if err != nil {
		return err
	}
	at = max(at, e.Offset)
	return w.Output(at, e.Text[at-e.Offset:], e.Marks)
}

// Encode returns the stored form: varints of the fields, the number of marks, and the difference of each mark from the one before.
func (x *Index) Encode() (data []byte) {
	marks := x.Marks[max(0, len(x.Marks)-maxMarks):]
	var failed int64
	if x.Failed {
		failed = 1
	}
	for _, n := range []int64{int64(x.Start), failed, x.RunOffset, int64(len(marks))} {
		data = binary.AppendVarint(data, n)
	}
	var last Mark
	for _, m := range marks {
		data = binary.AppendVarint(data, m.Offset-last.Offset)
		data = binary.AppendVarint(data, m.Millis-last.Millis)
		last = m
	}
	return data
}

// DecodeIndex is the inverse of Encode. No data is the zero value, and what follows the marks is left to later releases.
func DecodeIndex(data []byte) (x Index, _ error) {
	if len(data) == 0 {
		return x, nil
	}
	valid := true
	next := func(least, most int64) int64 {
		value, n := binary.Varint(data)
		if n <= 0 || value < least || value > most {
			valid = false
			return 0
		}
		data = data[n:]
		return value
	}
	x.Start = int32(next(0, math.MaxInt32))
	x.Failed = next(0, 1) == 1
	x.RunOffset = next(0, math.MaxInt64)
	var last Mark
	for range next(0, maxMarks) {
		last.Offset += next(0, math.MaxInt64-last.Offset)
		last.Millis += next(math.MinInt64, math.MaxInt64)
		x.Marks = append(x.Marks, last)
	}
	if !valid {
		return Index{}, errors.New("the index of the log is malformed")
	}
	return x, nil
}
