package bubble

import (
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// Cause is what a stalled bubble waits for. If there are several, the last in this list is reported: a process also has pipes, a mutex may
// be held by a goroutine that waits for a socket, and after work that may end, the suite may not need its clock any more.
type Cause int

// The causes of a stall. Only the first two are permanent.
const (
	Mutex    Cause = iota
	Socket         // a listener, an idle connection or a file watcher
	Outside        // a channel that was created outside the bubble, or a system call
	Transfer       // any other socket or pipe, such as that of a request without a response yet
	Process
	Busy // a goroutine does not wait at all
)

// Stall describes why a bubble's clock has stopped.
type Stall struct {
	Cause  Cause
	Stacks []string // of the goroutines that wait for it
}

func (s *Stall) isPermanent() bool { return s.Cause <= Socket }

var (
	nameSyntax = regexp.MustCompile(`synctest bubble \d+\b`)
	minutes    = regexp.MustCompile(`, \d+ minutes`)

	// listening matches the stacks of goroutines that wait for others to begin something.
	listening = regexp.MustCompile(`\.Accept\(|fsnotify|net/http\.\(\*connReader\)\.`)

	// responseReader matches the goroutine that reads from a client's HTTP/1 connection, whether or not a request is under way.
	responseReader = regexp.MustCompile(`\(\*persistConn\)\.readLoop\((0x[0-9a-f]+)`)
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

// inspect returns what keeps a bubble's clock from advancing in a dump of all goroutines, or nil if none is in the way. The state differs
// between two dumps if a goroutine has started, ended or changed what it waits for. The stack of one that is in the way counts too: its
// arguments tell one process or connection from the next. While goroutines run, the state is only which ones.
func inspect(name, dump string) (stall *Stall, state string) {
	var states, running []string
	for stack := range strings.SplitSeq(dump, "\n\n") {
		header, frames, _ := strings.Cut(stack, "\n")
		if nameSyntax.FindString(header) != name {
			continue
		}
		states = append(states, minutes.ReplaceAllString(header, ""))
		if strings.Contains(header, "(durable)") {
			continue
		}
		states = append(states, frames)

		cause := causeOf(header, stack, dump)
		if cause == Busy {
			id, _, _ := strings.Cut(header, " [")
			running = append(running, id)
		}
		switch {
		case stall == nil || cause > stall.Cause:
			stall = &Stall{Cause: cause, Stacks: []string{stack}}
		case cause == stall.Cause:
			stall.Stacks = append(stall.Stacks, stack)
		}
	}
	if len(running) > 0 {
		states = running
	}
	slices.Sort(states)
	return stall, strings.Join(states, "\n")
}

func causeOf(header, stack, dump string) Cause {
	waitsForIO := strings.Contains(header, "IO wait")
	switch {
	case strings.Contains(header, "[runn") || strings.Contains(header, "[preempted") || strings.Contains(header, "[GC "):
		return Busy
	case strings.Contains(stack, "os/exec.") || strings.Contains(stack, "os.(*Process)."):
		return Process
	case waitsForIO && isIdle(stack, dump):
		return Socket
	case waitsForIO:
		return Transfer
	case strings.Contains(header, "Mutex."):
		return Mutex
	}
	return Outside
}

// isIdle reports whether a goroutine that waits for I/O is known to expect nothing.
func isIdle(stack, dump string) bool {
	if conn := responseReader.FindStringSubmatch(stack); conn != nil {
		return !strings.Contains(dump, "(*persistConn).roundTrip("+conn[1])
	}
	return listening.MatchString(stack)
}
