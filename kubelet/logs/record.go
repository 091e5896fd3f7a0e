package logs

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"
)

// Record is one line of a log file.
type Record struct {
	Time    time.Time
	Stream  string // stdout or stderr
	Partial bool   // the next record of the stream continues the line
	Text    []byte // without the line's end
}

// Parse reads one line in CRI's or Docker's format, with or without its end. The record's text may share line's memory.
func Parse(line []byte) (Record, error) {
	line = bytes.TrimSuffix(line, []byte("\n"))
	if bytes.HasPrefix(line, []byte("{")) {
		return parseDocker(line)
	}
	stamp, rest, ok := bytes.Cut(line, []byte(" "))
	if !ok {
		return Record{}, fmt.Errorf("log line %.40q: want time, stream, tag and text", line)
	}
	at, err := time.Parse(time.RFC3339Nano, string(stamp))
	if err != nil {
		return Record{}, fmt.Errorf("log line %.40q: time: %w", line, err)
	}
	stream, rest, ok := bytes.Cut(rest, []byte(" "))
	if s := string(stream); !ok || s != "stdout" && s != "stderr" {
		return Record{}, fmt.Errorf("log line %.40q: stream %.10q: want stdout or stderr", line, stream)
	}
	tags, text, _ := bytes.Cut(rest, []byte(" "))
	tag, _, _ := bytes.Cut(tags, []byte(":")) // more tags may follow, separated by colons
	switch string(tag) {
	case "F":
	case "P":
	default:
		return Record{}, fmt.Errorf("log line %.40q: tag %.10q: want F or P", line, tag)
	}
	return Record{at, string(stream), string(tag) == "P", text}, nil
}

// parseDocker reads a line of Docker's json-file log driver, in which a text without a final newline is partial.
func parseDocker(line []byte) (Record, error) {
	var entry struct {
		Log    string    `json:"log"`
		Stream string    `json:"stream"`
		Time   time.Time `json:"time"`
	}
	if err := json.Unmarshal(line, &entry); err != nil {
		return Record{}, fmt.Errorf("log line %.40q: %w", line, err)
	}
	if entry.Stream != "stdout" && entry.Stream != "stderr" {
		return Record{}, fmt.Errorf("log line %.40q: stream %.10q: want stdout or stderr", line, entry.Stream)
	}
	text, full := bytes.CutSuffix([]byte(entry.Log), []byte("\n"))
	return Record{entry.Time, entry.Stream, !full, text}, nil
}
