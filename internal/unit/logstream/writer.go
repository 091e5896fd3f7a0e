package logstream

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// Writer writes the log of one binding in the form that Options ask for.
type Writer struct {
	Options
	To    io.Writer
	UID   types.UID
	Fence int64

	midLine bool
}

// Record is a piece of a log. A stream has one on each line, as JSON.
type Record struct {
	UID    types.UID `json:"uid"`
	Next   Cursor    `json:"next"`
	Millis int64     `json:"millis,omitempty"` // see Mark
	Text   []byte    `json:"text,omitempty"`
}

// Mark is when the output from an offset up to the next mark was written, in Unix milliseconds. 0 means that this is not known.
type Mark struct{ Offset, Millis int64 }

// Begin returns the offset from which the client wants the output between first and end.
func (w *Writer) Begin(first, end int64) (int64, error) {
	switch {
	case w.After != nil && w.After.Fence == w.Fence:
		first = min(max(first, w.After.Offset), end)
	case w.TailBytes >= 0:
		first = max(first, end-w.TailBytes)
	}
	return first, w.Piece(nil, 0, first) // a client that resumes needs a cursor even without output
}

// Output writes the text that begins at an offset. The marks are in order, and may extend beyond it on both sides.
func (w *Writer) Output(offset int64, text []byte, marks []Mark) error {
	var millis int64
	for len(text) > 0 {
		for len(marks) > 0 && marks[0].Offset <= offset {
			millis, marks = marks[0].Millis, marks[1:]
		}
		n := int64(len(text))
		if len(marks) > 0 && w.Timestamps {
			n = min(n, marks[0].Offset-offset)
		}
		offset += n
		if err := w.Piece(text[:n], millis, offset); err != nil {
			return err
		}
		text = text[n:]
	}
	return nil
}

// Gap writes a line that stands for the output between two offsets, if there was any.
func (w *Writer) Gap(from, to int64) error {
	if from >= to {
		return nil
	}
	return w.Piece(fmt.Appendf(nil, "[%d bytes of output are no longer available]\n", to-from), 0, to)
}

// Piece writes a text that has one time, and after which the log continues at the offset next.
func (w *Writer) Piece(text []byte, millis, next int64) error {
	switch {
	case w.After != nil:
		return json.NewEncoder(w.To).Encode(Record{w.UID, Cursor{w.Fence, next}, millis, text})
	case len(text) == 0:
		return nil
	case w.Timestamps:
		text = w.stamp(text, millis)
	}
	_, err := w.To.Write(text)
	return err
}

func (w *Writer) stamp(text []byte, millis int64) (stamped []byte) {
	prefix := Timestamp(millis)
	for line := range bytes.Lines(text) {
		if !w.midLine {
			stamped = append(stamped, prefix...)
		}
		stamped = append(stamped, line...)
		w.midLine = line[len(line)-1] != '\n'
	}
	return stamped
}

// Timestamp returns what precedes a line: its time in RFC 3339, and a space. An unknown time is the zero time.
func Timestamp(millis int64) string {
	var at time.Time
	if millis != 0 {
		at = time.UnixMilli(millis).UTC()
	}
	return at.Format("2006-01-02T15:04:05.000Z ")
}
