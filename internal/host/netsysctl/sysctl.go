package netsysctl

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Dir is a directory with the layout of /proc/sys/net.
type Dir string

// Kernel holds the parameters of the calling thread's network namespace.
const Kernel Dir = "/proc/sys/net"

func (d Dir) get(name string) (int, error) {
	data, err := os.ReadFile(filepath.Join(string(d), name))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(data)))
}

func (d Dir) set(name string, value int) error {
	if old, err := d.get(name); err == nil && old == value {
		return nil
	}
	if err := os.WriteFile(filepath.Join(string(d), name), []byte(strconv.Itoa(value)), 0o644); err != nil {
		return fmt.Errorf("run sysctl -w net/%s=%d: %w", name, value, err)
	}
	return nil
}

// replace sets a parameter if it exists and has the value old.
func (d Dir) replace(name string, old, value int) error {
	if now, err := d.get(name); err != nil || now != old {
		return nil
	}
	return d.set(name, value)
}

// EnableForwarding makes the machine route packets of one IP family. A Linux router ignores IPv6 router advertisements
// by default, so the interfaces in autoconfigured are first told to keep accepting them.
func (d Dir) EnableForwarding(v6 bool, autoconfigured []string) error {
	if !v6 {
		return d.set("ipv4/ip_forward", 1)
	}
	for _, name := range autoconfigured {
		if err := d.replace("ipv6/conf/"+name+"/accept_ra", 1, 2); err != nil {
			return err
		}
	}
	return d.set("ipv6/conf/all/forwarding", 1)
}

// Forwards reports whether the machine routes packets of one IP family.
func (d Dir) Forwards(v6 bool) bool {
	name := "ipv4/ip_forward"
	if v6 {
		name = "ipv6/conf/all/forwarding"
	}
	value, _ := d.get(name)
	return value != 0
}

// TuneConntrack prepares connection tracking for Services, with kube-proxy's default limit and timeouts. It keeps a
// larger limit, and timeouts that differ from the kernel's defaults. Without the nf_conntrack module it does nothing.
func (d Dir) TuneConntrack(cpus int) error {
	const prefix = "netfilter/nf_conntrack_"
	errs := []error{
		d.replace(prefix+"tcp_timeout_established", 5*24*3600, 24*3600),
		d.replace(prefix+"tcp_timeout_close_wait", 60, 3600), // a half-closed connection may wait long for its response
		// A packet outside the TCP window would be INVALID and skip NAT, and the client would reset the connection.
		d.replace(prefix+"tcp_be_liberal", 0, 1),
	}
	want := min(max(32768*cpus, 131072), 1<<20)
	if limit, err := d.get(prefix + "max"); err == nil && limit != 0 && limit < want { // 0 is unlimited
		// The limit is global, and read-only outside the initial network namespace.
		if err := d.set(prefix+"max", want); !errors.Is(err, fs.ErrPermission) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
