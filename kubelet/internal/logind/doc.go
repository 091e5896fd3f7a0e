// Package logind delays the shutdown of a machine with an inhibitor lock of systemd-logind (https://systemd.io/INHIBITOR_LOCKS/).
//
//	conn, err := logind.Connect(ctx)
//	err = conn.Inhibit(ctx)
//	shuttingDown, err := conn.Next(ctx)
//	// clean up
//	err = conn.Release()
//
// It connects to the system bus, or to DBUS_SYSTEM_BUS_ADDRESS if that is set. One goroutine uses a Conn.
package logind

// Tested in kubelet.
