package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"
)

const memberIP = "198.51.100.254"

// network is a set of network namespaces. The internet has the members and the users, and no route to a machine.
type network struct {
	internet netns
	all      []netns
}

func (n *network) open() (err error) {
	if n.internet, err = n.add(); err != nil {
		return err
	}
	return n.internet.shell(`ip link set lo up
		ip link add public up address 02:00:00:00:00:01 type bridge; ip address add %s/24 dev public`, memberIP)
}

// behindNAT adds a machine and its router. All machines have the same address.
func (n *network) behindNAT(number int) (netns, error) {
	machine, machineErr := n.add()
	router, routerErr := n.add()
	if err := errors.Join(machineErr, routerErr); err != nil {
		return netns{}, err
	}
	return machine, errors.Join(
		n.internet.shell("ip link add veth%d up master public type veth peer name eth0 netns %s", number, router.path()),
		router.shell(`ip link set eth0 up; ip address add 198.51.100.%d/24 dev eth0; echo 1 >/proc/sys/net/ipv4/ip_forward
			ip link add lan up type veth peer name eth0 netns %s; ip address add 192.168.0.1/24 dev lan
			nft 'add table nat; add chain nat out { type nat hook postrouting priority 100; }; add rule nat out oifname eth0 masquerade'`,
			number, machine.path()),
		machine.shell("ip link set lo up; ip link set eth0 up; ip address add 192.168.0.2/24 dev eth0; ip route add default via 192.168.0.1"),
	)
}

func (n *network) add() (ns netns, err error) {
	err = onOwnThread(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create a network namespace, which requires root: %w", err)
		}
		ns.file, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
	if err == nil {
		n.all = append(n.all, ns)
	}
	return ns, err
}

func (n *network) close() {
	for _, ns := range n.all {
		_ = ns.file.Close() // nothing was written
	}
}

// netns is a network namespace without a name, which the kernel removes with its last user.
type netns struct{ file *os.File }

func (n netns) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), n.file.Fd()) }

// do calls f. The sockets and processes that its goroutine creates are in the namespace.
func (n netns) do(f func() error) error {
	return onOwnThread(func() error {
		if err := unix.Setns(int(n.file.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter a network namespace: %w", err)
		}
		return f()
	})
}

func (n netns) shell(format string, args ...any) error {
	return n.do(func() error {
		if out, err := exec.Command("sh", "-ec", fmt.Sprintf(format, args...)).CombinedOutput(); err != nil {
			return fmt.Errorf("set up the network: %w: %s", err, out)
		}
		return nil
	})
}

// dial connects to an IPv4 address, for which package net opens the socket on the calling goroutine.
func (n netns) dial(ctx context.Context, _, address string) (conn net.Conn, err error) {
	err = n.do(func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp4", address)
		return err
	})
	return conn, err
}

// onOwnThread calls f on a thread that runs nothing else afterwards.
func onOwnThread(f func() error) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		result <- f()
	}()
	return <-result
}
