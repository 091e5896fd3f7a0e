package process

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// maxShared is the most sandboxes in one process. It limits how many units are lost with it, and the descriptors that each fork copies.
const maxShared = 64

// sharedSupervisor is a process that runs the supervisors of many units. Its working directory is Config.Root.
//
// Only the Runtime that has started it can add sandboxes, so both ends of that socket are the same binary. A message has the ID of a
// sandbox with its lock and any tether, and the response is a readiness. From then on the sandbox has the files and the protocol of any
// other, so every release can adopt it. The process exits when the socket is closed and its last sandbox has ended.
type sharedSupervisor struct {
	isolation isolation
	running   sync.WaitGroup
	count     atomic.Int32
}

// superviseShared is the main function of a shared supervisor. Canceling ctx stops all its sandboxes.
func superviseShared(ctx context.Context, i isolation, socket *os.File, ready func(error)) int {
	conn, err := unixConn(socket)
	if err == nil {
		err = probeNamespace()
	}
	if ready(err); err != nil {
		return 1
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	s := &sharedSupervisor{isolation: i}
	s.serve(ctx, conn)
	conn.Close()
	s.running.Wait()
	return 0
}

// serve returns when the process takes no more sandboxes. The agent then starts another.
func (s *sharedSupervisor) serve(ctx context.Context, conn *net.UnixConn) {
	for s.count.Load() < maxShared {
		id, lock, tether, err := receiveSandbox(conn)
		if err != nil {
			return
		}
		if err = s.add(ctx, id, lock, tether); err != nil {
			lock.Close()
			tether.Close()
		}
		if _, err := conn.Write(encodeReadiness(err)); err != nil {
			return
		}
	}
}

func (s *sharedSupervisor) add(ctx context.Context, id string, lock, tether *os.File) error {
	sandbox, err := newSupervisor(filepath.Join("pods", id), s.isolation, false)
	if err != nil {
		return err
	}
	s.count.Add(1)
	if tether != nil {
		sandbox.wait.Go(func() { sandbox.watchTether(tether) })
	}
	s.running.Go(func() {
		select {
		case <-sandbox.ended:
		case <-ctx.Done():
			sandbox.end()
		}
		tether.Close()
		sandbox.wait.Wait() // nothing may write to the directory once the lock is free
		s.count.Add(-1)
		lock.Close()
	})
	return nil
}

func receiveSandbox(conn *net.UnixConn) (id string, lock, tether *os.File, err error) {
	name, control := make([]byte, unix.NAME_MAX), make([]byte, unix.CmsgSpace(2*4))
	n, controlLen, flags, _, err := conn.ReadMsgUnix(name, control)
	if err != nil {
		return "", nil, nil, err
	}
	var fds []int
	if messages, _ := unix.ParseSocketControlMessage(control[:controlLen]); len(messages) == 1 {
		fds, _ = unix.ParseUnixRights(&messages[0])
	}
	if len(fds) == 0 || flags&unix.MSG_CTRUNC != 0 {
		closeAll(fds)
		return "", nil, nil, errors.New("out of descriptors")
	}
	if len(fds) > 1 {
		tether = pollable(fds[1])
	}
	return string(name[:n]), os.NewFile(uintptr(fds[0]), "lock"), tether, nil
}

// unixConn closes the file.
func unixConn(socket *os.File) (*net.UnixConn, error) {
	defer socket.Close()
	conn, err := net.FileConn(socket)
	if err != nil {
		return nil, err
	}
	return conn.(*net.UnixConn), nil
}
