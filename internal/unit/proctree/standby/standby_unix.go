//go:build unix

package standby

import "syscall"

// Variable makes the binary a watchdog. Descriptor 3 is then the tether, and the watchdog writes one byte to descriptor 4 when it waits.
const Variable = "KEELSON_WATCHDOG"

const tetherFD, readyFD = 3, 4

var left = wait()

// Left returns the values that were current when the agent died, by key. It is empty unless this process is a watchdog.
func Left() map[string]string { return left }

func wait() map[string]string {
	if _, ok := syscall.Getenv(Variable); !ok {
		return nil
	}
	_, _ = syscall.Write(readyFD, []byte{0}) // the agent may have died
	_ = syscall.Close(readyFD)

	values := map[string]string{}
	var buffer [4096]byte
	var key string
	var field []byte // a line that the agent's death has cut off is dropped
	for {
		n, err := syscall.Read(tetherFD, buffer[:])
		if err == syscall.EINTR { // package errors must not be imported
			continue
		}
		if n <= 0 {
			break
		}
		for _, b := range buffer[:n] {
			switch {
			case b == ' ' && key == "":
				key, field = string(field), field[:0]
			case b != '\n':
				field = append(field, b)
			case len(field) == 0:
				delete(values, key)
				key = ""
			default:
				values[key] = string(field)
				key, field = "", field[:0]
			}
		}
	}

	if len(values) == 0 {
		syscall.Exit(0)
	}
	return values
}
