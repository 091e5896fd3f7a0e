package process

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

// sharing is the agent's side of shared supervisors.
type sharing struct {
	root string
	log  *zap.Logger

	turn   chan struct{} // holds a value while the fields below are in use
	conn   *net.UnixConn // to the process that takes new sandboxes, if there is one
	known  map[processID]bool
	denied isolation // the level at which this machine allows no sharing
	closed bool
}

func newSharing(root string, log *zap.Logger) *sharing {
	return &sharing{root: root, log: log, turn: make(chan struct{}, 1), known: map[processID]bool{}}
}

// add passes a sandbox to a shared supervisor. It returns false and no error if the sandbox needs a supervisor of its own.
func (s *sharing) add(id string, level isolation, lock, tether *os.File) (bool, error) {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	if s.closed {
		return false, errors.New("the runtime is closed")
	} else if !level.PID || level == s.denied {
		return false, nil
	}

	// There are at most two rounds: one with the current supervisor, and one with a new supervisor if that one is full or dead.
	for {
		fresh := s.conn == nil
		if fresh {
			// A timeout says nothing about what the machine allows, so it is an error and no reason to fall back. Only a denial is
			// remembered: after any other failure, the next sandbox tries again.
			if err := s.start(level); errors.Is(err, errNotReady) {
				return false, err
			} else if err != nil { // a seccomp filter may have killed it, and allow a supervisor with less isolation
				s.log.Warn("units cannot share a supervisor, so each costs more CPU time and memory", zap.Error(err))
				if errors.Is(err, errDenied) {
					s.denied = level
				}
				return false, nil
			}
		}

		reply, err := s.send(id, lock, tether)
		if err == nil && reply.Error != "" {
			return false, errors.New(reply.Error)
		} else if err == nil {
			return true, nil
		}

		// A supervisor that has timed out may still take the sandbox. Passing it to another could then give it two supervisors.
		s.retire()
		if fresh || errors.Is(err, os.ErrDeadlineExceeded) {
			return false, fmt.Errorf("reach the shared supervisor: %w", err)
		}
	}
}

func (s *sharing) start(level isolation) error {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	theirs := os.NewFile(uintptr(fds[1]), "socket")
	defer theirs.Close()
	if s.conn, err = unixConn(os.NewFile(uintptr(fds[0]), "socket")); err != nil {
		return err
	}
	level.Shared = true
	id, err := spawn(s.root, "units", level, theirs, nil)
	if err != nil {
		s.retire()
		return err
	}
	if child, err := os.FindProcess(id.PID); err == nil {
		go func() { _, _ = child.Wait() }() // it outlasts Close if units do, so that no zombie stays
	}
	maps.DeleteFunc(s.known, func(id processID, _ bool) bool { return !alive(id) })
	s.known[id] = true
	return nil
}

func (s *sharing) send(id string, lock, tether *os.File) (answer readiness, err error) {
	fds := []int{int(lock.Fd())}
	if tether != nil {
		fds = append(fds, int(tether.Fd()))
	}
	if err := s.conn.SetDeadline(time.Now().Add(readyTimeout)); err != nil {
		return answer, err
	}
	if _, _, err := s.conn.WriteMsgUnix([]byte(id), unix.UnixRights(fds...), nil); err != nil {
		return answer, err
	}
	message := make([]byte, 4<<10)
	n, err := s.conn.Read(message)
	if err == nil {
		err = json.Unmarshal(message[:n], &answer)
	}
	return answer, err
}

// retire lets the current process exit after its last sandbox.
func (s *sharing) retire() {
	if s.conn != nil {
		s.conn.Close()
		s.conn = nil
	}
}

// adopt records a process that an earlier Runtime has started.
func (s *sharing) adopt(id processID) {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	s.known[id] = true
}

// close waits for the exit of all processes but those that still have sandboxes.
func (s *sharing) close(ctx context.Context, busy map[processID]bool) {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	s.closed = true
	s.retire()
	ctx, cancel := context.WithTimeout(ctx, connectTimeout) // one may have a sandbox that was created during Close
	defer cancel()
	for id := range s.known {
		for !busy[id] && alive(id) && ctx.Err() == nil {
			time.Sleep(pollTime)
		}
		if !alive(id) {
			collectEnded(id)
		}
	}
}
