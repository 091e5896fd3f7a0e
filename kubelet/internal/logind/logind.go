package logind

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"time"

	"github.com/godbus/dbus/v5"

	"github.com/keelson-dev/keelson/internal/files"
)

// DropInDir holds settings of logind that last until the next boot.
const DropInDir = "/run/systemd/logind.conf.d"

// dropIn sorts after the file of Debian's unattended-upgrades, which sets the same limit. The last file wins.
const dropIn = "zz-keelson.conf"

const (
	service    = "org.freedesktop.login1"
	objectPath = "/org/freedesktop/login1"
	manager    = service + ".Manager"

	callTimeout = 30 * time.Second // logind may have to be started first
	sighup      = int32(1)
)

// Conn is a connection to logind.
type Conn struct {
	bus     *dbus.Conn
	signals chan *dbus.Signal
	lock    *os.File // nil while no lock is held
}

// Connect subscribes to logind's announcements of a shutdown. The connection is closed when ctx ends.
func Connect(ctx context.Context) (*Conn, error) {
	bus, err := dbus.ConnectSystemBus(dbus.WithContext(ctx), dbus.WithSignalHandler(dbus.NewSequentialSignalHandler()))
	if err != nil {
		return nil, fmt.Errorf("connect to the D-Bus system bus: %w", err)
	}
	c := &Conn{bus: bus, signals: make(chan *dbus.Signal, 1)}
	bus.Signal(c.signals)
	if err := bus.AddMatchSignalContext(ctx, dbus.WithMatchSender(service), dbus.WithMatchInterface(manager), dbus.WithMatchMember("PrepareForShutdown")); err != nil {
		return nil, errors.Join(fmt.Errorf("subscribe to PrepareForShutdown: %w", err), c.Close())
	}
	return c, nil
}

// ShuttingDown reports whether a shutdown has been announced already.
func (c *Conn) ShuttingDown(ctx context.Context) (bool, error) {
	var preparing bool
	err := c.property(ctx, "PreparingForShutdown", &preparing)
	return preparing, err
}

// RaiseMaxDelay makes logind wait for a lock for at least want, with a file in dir if its InhibitDelayMaxSec is lower. It returns the limit that is in
// force, also with an error; zero if that is unknown.
func (c *Conn) RaiseMaxDelay(ctx context.Context, want time.Duration, dir string) (time.Duration, error) {
	limit, err := c.maxDelay(ctx)
	if err != nil || limit >= want {
		return limit, err
	}
	seconds := int64(math.Ceil(want.Seconds()))
	if err := writeDropIn(dir, seconds); err != nil {
		return limit, err
	}
	if err := call(ctx, c.bus.Object("org.freedesktop.systemd1", "/org/freedesktop/systemd1"), "org.freedesktop.systemd1.Manager.KillUnit",
		[]any{"systemd-logind.service", "main", sighup}); err != nil {
		return limit, fmt.Errorf("reload logind: %w", err)
	}
	for wait := 50 * time.Millisecond; wait < 5*time.Second; wait *= 2 {
		select {
		case <-ctx.Done():
			return limit, ctx.Err()
		case <-time.After(wait):
		}
		if limit, err = c.maxDelay(ctx); err != nil || limit >= want {
			return limit, err
		}
	}
	return limit, fmt.Errorf("logind has not taken the limit from %s", filepath.Join(dir, dropIn))
}

func writeDropIn(dir string, seconds int64) error {
	if err := files.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return files.ReplacePath(filepath.Join(dir, dropIn), fmt.Appendf(nil, "[Login]\nInhibitDelayMaxSec=%d\n", seconds), 0o644)
}

func (c *Conn) maxDelay(ctx context.Context) (time.Duration, error) {
	var micros uint64
	err := c.property(ctx, "InhibitDelayMaxUSec", &micros)
	return time.Duration(min(micros, math.MaxInt64/1000)) * time.Microsecond, err
}

// Inhibit takes a lock that delays a shutdown, unless it is held already.
func (c *Conn) Inhibit(ctx context.Context) error {
	if c.lock != nil {
		return nil
	}
	var fd dbus.UnixFD
	if err := call(ctx, c.bus.Object(service, objectPath), manager+".Inhibit", []any{"shutdown", "kubelet", "Pods need time to terminate", "delay"}, &fd); err != nil {
		return fmt.Errorf("take an inhibitor lock: %w", err)
	}
	c.lock = lockFile(fd)
	return nil
}

// Release lets a shutdown proceed.
func (c *Conn) Release() error {
	if c.lock == nil {
		return nil
	}
	err := c.lock.Close()
	c.lock = nil
	return err
}

// Next waits until logind announces a shutdown (true) or cancels one (false).
func (c *Conn) Next(ctx context.Context) (bool, error) {
	for {
		select {
		case <-ctx.Done():
			return false, ctx.Err()
		case s, ok := <-c.signals:
			if !ok {
				return false, errors.New("the connection to the D-Bus system bus was closed")
			}
			var active bool
			if s.Name != manager+".PrepareForShutdown" || dbus.Store(s.Body, &active) != nil {
				continue
			}
			// The subscription filters broadcasts only: any local user can address a signal to this connection.
			var owner string
			if err := call(ctx, c.bus.BusObject(), "org.freedesktop.DBus.GetNameOwner", []any{service}, &owner); err != nil {
				return false, fmt.Errorf("look up %s: %w", service, err)
			}
			if s.Sender == owner {
				return active, nil
			}
		}
	}
}

// Close releases the lock and closes the connection.
func (c *Conn) Close() error { return errors.Join(c.Release(), c.bus.Close()) }

func (c *Conn) property(ctx context.Context, name string, into any) error {
	var v dbus.Variant
	err := call(ctx, c.bus.Object(service, objectPath), "org.freedesktop.DBus.Properties.Get", []any{manager, name}, &v)
	if err == nil {
		err = v.Store(into)
	}
	if err != nil {
		return fmt.Errorf("read %s of %s: %w", name, service, err)
	}
	return nil
}

func call(ctx context.Context, o dbus.BusObject, method string, args []any, results ...any) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return o.CallWithContext(ctx, method, 0, args...).Store(results...)
}
