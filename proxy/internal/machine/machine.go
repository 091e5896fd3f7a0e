package machine

import (
	"fmt"
	"runtime"
	"strings"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/host/netsysctl"
	"github.com/keelson-dev/keelson/proxy"
)

// Setup tracks the machine setup that was done for one dataplane. It is not safe for concurrent use.
type Setup struct {
	log     *zap.Logger
	tuned   bool
	checked map[bool]bool // by whether the family is IPv6
}

// NewSetup returns a Setup that logs what it cannot fix.
func NewSetup(log *zap.Logger) *Setup { return &Setup{log: log, checked: map[bool]bool{}} }

// Prepare is called after rules were written, which loads the kernel's modules. A nil Setup does nothing.
func (s *Setup) Prepare(rules []proxy.Rule) {
	if s == nil {
		return
	}
	if !s.tuned {
		s.tuned = true
		if err := netsysctl.Kernel.TuneConntrack(runtime.NumCPU()); err != nil {
			s.log.Warn("cannot tune connection tracking: connections to Services may be dropped or reset", zap.Error(err))
		}
	}
	for i := range rules {
		r := &rules[i]
		if s.checked[r.IPv6] || len(r.External) == 0 {
			continue
		}
		s.checked[r.IPv6] = true
		if !netsysctl.Kernel.Forwards(r.IPv6) {
			name := "net.ipv4.ip_forward"
			if r.IPv6 {
				name = "net.ipv6.conf.all.forwarding"
			}
			s.log.Warn("IP forwarding is off, so other machines cannot reach pods through NodePorts or external IPs: run sysctl -w "+name+"=1",
				zap.Stringer("service port", r.Name))
		}
	}
}

// CheckInterface returns an error unless name is empty or can be written into a rule as an interface name.
func CheckInterface(name string) error {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
	if len(name) > 15 || strings.Trim(name, allowed) != "" {
		return fmt.Errorf("%q, want an interface name of at most 15 letters, digits, '-', '_' and '.'", name)
	}
	return nil
}
