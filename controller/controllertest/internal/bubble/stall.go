package bubble

import (
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// Cause is what a stalled bubble waits for. If there are several, the last in this list is reported: a process also has pipes, and
// a mutex may be held by a goroutine that waits for a socket.
type Cause int

// The causes of a stall.
const (
	Outside Cause = iota // a channel that was created outside the bubble, or a system call
	Mutex
	Socket // or a pipe or a file watcher
	Process
)

// Stall describes why a bubble's clock has stopped.
type Stall struct {
	Cause  Cause
	Stacks []string // of the goroutines that wait for it
}

var (
	nameSyntax = regexp.MustCompile(`synctest bubble \d+\b`)
	minutes    = regexp.MustCompile(`, \d+ minutes`)
)

// Current returns the name of the calling goroutine's bubble, or an empty string.
func Current() string {
	var buffer [256]byte
	header, _, _ := strings.Cut(string(buffer[:runtime.Stack(buffer[:], false)]), "\n")
	return nameSyntax.FindString(header)
}

func stacks() string {
	for size := 1 << 20; ; size *= 4 {
		buffer := make([]byte, size)
		if n := runtime.Stack(buffer, true); n < size {
			return string(buffer[:n])
		}
	}
}

// inspect returns what keeps a bubble's clock from advancing in a dump of all goroutines, or nil if one of the bubble's runs or none is in
// the way. The state differs between two dumps if a goroutine has started, ended or changed what it waits for. The stack of
// one that is in the way counts too: its arguments tell one process or connection from the next.
func inspect(name, dump string) (stall *Stall, state string) {
	var states []string
	for stack := range strings.SplitSeq(dump, "\n\n") {
		header, frames, _ := strings.Cut(stack, "\n")
		if nameSyntax.FindString(header) != name {
			continue
		}
		if strings.Contains(header, "[runn") {
			return nil, ""
		}
		states = append(states, minutes.ReplaceAllString(header, ""))
		if strings.Contains(header, "(durable)") {
			continue
		}
		states = append(states, frames)
		switch cause := causeOf(header, stack); {
		case stall == nil || cause > stall.Cause:
			stall = &Stall{Cause: cause, Stacks: []string{stack}}
		case cause == stall.Cause:
			stall.Stacks = append(stall.Stacks, stack)
		}
	}
	slices.Sort(states)
	return stall, strings.Join(states, "\n")
}

func causeOf(header, stack string) Cause {
	switch {
	case strings.Contains(stack, "os/exec.") || strings.Contains(stack, "os.(*Process)."):
		return Process
	case strings.Contains(header, "IO wait"):
		return Socket
	case strings.Contains(header, "Mutex."):
		return Mutex
	}
	return Outside
}
