package streammemory

import "github.com/keelson-dev/keelson/internal/host/memlimit"

// The maximum memory that a stalled stream holds in bytes of heap and stack, without a larger window. See the gateway's TestStalledStreams.
const (
	MemberCost  = 512 << 10 // with its client's HTTPS connection, or with a gateway in the same process
	MachineCost = 384 << 10
)

// minMemory is the lowest memory limit from which the other limits are derived.
const minMemory = 256 << 20

// Limits holds the limits of one process.
type Limits struct {
	Member, Machine int   // how many streams it may have in that role
	Windows         int64 // in bytes
}

// Current returns the limits for this process.
func Current() Limits {
	memory := max(memlimit.Bytes(), minMemory)
	return Limits{Member: int(memory / 4 / MemberCost), Machine: int(memory / 4 / MachineCost), Windows: memory / 16}
}
