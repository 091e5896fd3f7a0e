package wal

import (
	"strings"
	"testing"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store/internal/mutant"
)

// knownBugs are where the log would be wrong.
var knownBugs = []mutant.Edit{
	{"wal.go", "	if err := in.file.sync(); err != nil {", `	if bug("a frame is not synced") || bug("a segment is freed before its entries are dropped") && (k == kindDrop || k == kindCut) {
	} else if err := in.file.sync(); err != nil {`},
	{"segment.go", "	return f.sync()\n", `	if bug("the beginning of a segment is not synced") {
		return nil
	}
	return f.sync()
`},
	{"segment.go", `if err := l.files.syncDir(); err != nil {
		return nil, err`, `if bug("the name of a segment is not synced") {
	} else if err := l.files.syncDir(); err != nil {
		return nil, err`},
	{"frame.go", "	if crc32.Checksum(p[4:end], castagnoli) != order.Uint32(p) {", `	if crc32.Checksum(p[4:end], castagnoli) != order.Uint32(p) && !bug("a frame is believed whatever its checksum is") {`},
	{"open.go", "	if _, err := newest.file.WriteAt(last, newest.end-int64(len(last))); err != nil {", `	if bug("what was read last is not written again") {
	} else if _, err := newest.file.WriteAt(last, newest.end-int64(len(last))); err != nil {`},
	{"open.go", "	if err := newest.file.sync(); err != nil {", `	if bug("what was read last is not written again") {
	} else if err := newest.file.sync(); err != nil {`},
}

func TestKnownBugsApply(t *testing.T) { mutant.Overlay(t, testenv.OverlayDir(t), "", knownBugs) }

// TestCatches puts known bugs back, one at a time, and cuts the power until one of them shows.
func TestCatches(t *testing.T) {
	testenv.Long(t)
	const wrong, enough = "the bug shows: ", 300
	var tests mutant.Tests
	if mutant.Bug() == "" {
		tests = mutant.Build(t, "", knownBugs)
	}
	for _, name := range []string{
		"a frame is not synced", "the beginning of a segment is not synced", "the name of a segment is not synced",
		"a segment is freed before its entries are dropped", "a frame is believed whatever its checksum is",
		"what was read last is not written again",
	} {
		t.Run(strings.ReplaceAll(name, " ", "_"), func(t *testing.T) {
			if mutant.Bug() == "" {
				found := tests.Run(t, name, wrong)
				if found == "" {
					t.Errorf("%d schedules did not show it", enough)
				}
				t.Log(strings.SplitN(found, "\n", 2)[0])
				return
			}
			if name == "what was read last is not written again" {
				if last := forgets(t); last != 3 {
					t.Fatalf("%safter a failed sync and a power cut the last entry is %d", wrong, last)
				}
				return
			}
			for n := uint64(1); n <= enough; n++ {
				if err := powerCuts(2*n, false, &tally{}); err != nil { // the even ones are the same each time
					t.Fatalf("%sschedule %d: %v", wrong, n, err)
				}
			}
		})
	}
}
