package clustersim_test

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing/synctest"
	"time"
)

// goroutines counts goroutines by the function that started them.
type goroutines map[string]int

func (g goroutines) String() string {
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(g)) {
		fmt.Fprintf(&text, "%5d %s\n", g[name], name)
	}
	return text.String()
}

// bubbleGoroutines returns the other goroutines of the caller's synctest bubble.
func bubbleGoroutines() goroutines {
	synctest.Wait()
	dump := make([]byte, 4<<20)
	for {
		n := runtime.Stack(dump, true)
		if n < len(dump) {
			dump = dump[:n]
			break
		}
		dump = make([]byte, 2*n)
	}
	stacks := strings.Split(string(dump), "\n\n")
	bubble := func(stack string) string {
		header, _, _ := strings.Cut(stack, "]")
		_, id, _ := strings.Cut(header, "synctest bubble ")
		return id
	}
	found := goroutines{}
	for _, stack := range stacks[1:] { // the first is the caller's
		if bubble(stack) == bubble(stacks[0]) && !strings.Contains(stack, "testing/synctest.Test") && !strings.Contains(stack, "testing.testingSynctestTest(") {
			found[entryPoint(stack)]++
		}
	}
	return found
}

// entryPoint returns the outermost two functions of a stack, leaving out sync.WaitGroup.Go.
func entryPoint(stack string) string {
	var names []string
	for _, line := range slices.Backward(strings.Split(stack, "\n")[1:]) {
		end := strings.LastIndex(line, "(")
		isCall := end >= 0 && !strings.HasPrefix(line, "\t") && !strings.HasPrefix(line, "created by ")
		if !isCall || strings.HasPrefix(line, "sync.") {
			continue
		}
		if names = append(names, strings.TrimPrefix(line[:end], "github.com/keelson-dev/")); len(names) == 2 {
			break
		}
	}
	return strings.Join(names, " > ")
}

// baseline returns the goroutines of the idle cluster. It takes the most of three samples, since a loop that is busy, with a
// lease renewal for example, has another name than it has at rest.
func (s *simulation) baseline() goroutines {
	most := goroutines{}
	for _, pause := range []time.Duration{530 * time.Millisecond, 290 * time.Millisecond, 180 * time.Millisecond} {
		s.sleep(pause)
		for name, n := range bubbleGoroutines() {
			most[name] = max(most[name], n)
		}
	}
	return most
}

// memberPairs counts both directions between each two members.
func (s *simulation) memberPairs() int { return len(s.planes()) * (len(s.planes()) - 1) }

// allowance returns how many goroutines of one kind an idle cluster may have. It exceeds the baseline for those that start
// on demand and have a fixed limit.
func (s *simulation) allowance(name string, baseline int) int {
	switch pairs := s.memberPairs(); {
	case strings.Contains(name, "raft.(*NetworkTransport).handleConn"):
		return 4 * pairs // a pool of three connections to each peer, and one for replication
	case strings.Contains(name, "store/internal/transport."):
		return max(baseline, 2*pairs) // both ends of one connection for calls to each peer
	case strings.Contains(name, "membership.(*Splitter).accept"):
		return len(s.planes()) // a member with a peer listener of its own has one only if its start had to wait
	case strings.HasSuffix(name, "store.(*member).discover"):
		return len(s.planes()) // a member that has just joined is still searching, and so has another name in the baseline
	case strings.Contains(name, "storechange.After"):
		return 13 * len(s.planes()) // one for each prefix that a resting loop waits for; the loops have yet to rest in the baseline
	case strings.HasSuffix(name, "controller.(*Recorder).Run"):
		return 2 * baseline // a controller gets a second event recorder when a reconcile first fails
	}
	return baseline
}

// withRelays returns a baseline that includes the further connections over which members relay tunnels. Which are needed depends on
// where the nodes have connected, and a member keeps one to each peer.
func (s *simulation) withRelays(baseline, found goroutines) goroutines {
	isRelay := func(name string) bool {
		return strings.Contains(name, "tunnel.(*Hub).Run") && strings.HasSuffix(name, "tunnel.serveStreams")
	}
	var added int
	for name, n := range found {
		if isRelay(name) {
			added = max(0, min(n, s.memberPairs())-baseline[name])
		}
	}
	loops := []string{".maybeServeUnencryptedHTTP2", "http2.(*Framer).ReadFrame", "http2.(*clientConnReadLoop).run"}
	all := maps.Clone(baseline)
	for name := range found {
		isLoop := slices.ContainsFunc(loops, func(loop string) bool { return strings.HasSuffix(name, loop) })
		if isRelay(name) || (isLoop && strings.HasPrefix(name, "net/http")) {
			all[name] += added
		}
	}

	// The baseline can have only the server's end of a relay, if its client had just crashed. The servers' ends have their own limit.
	const (
		clientEnd = "net/http/internal/http2.(*ClientConn).readLoop > net/http/internal/http2.(*clientConnReadLoop).run"
		serverEnd = "net/http/internal/http2.(*serverConn).readFrames > net/http/internal/http2.(*Framer).ReadFrame"
	)
	all[clientEnd] = max(all[clientEnd], found[serverEnd])
	return all
}

// checkGoroutines checks that the cluster, now without a workload, runs no more goroutines than at first.
func (s *simulation) checkGoroutines(baseline goroutines) {
	s.admission.stop()
	s.conversion.stop()
	s.sleep(time.Second)
	s.eventually("goroutines return to the baseline", 3*time.Minute, func(context.Context) error {
		extra, found := goroutines{}, bubbleGoroutines()
		usual := s.withRelays(baseline, found)
		for name, n := range found {
			if allowed := s.allowance(name, usual[name]); n > allowed {
				extra[name] = n - allowed
			}
		}
		if len(extra) > 0 {
			s.sleep(10137 * time.Millisecond) // counting is expensive, and whole seconds would meet a periodic call every time
			return fmt.Errorf("extra goroutines:\n%s", extra)
		}
		return nil
	})
}
