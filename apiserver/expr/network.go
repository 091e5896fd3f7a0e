package expr

import (
	"fmt"
	"net/netip"

	"github.com/google/cel-go/cel"
	"github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
)

const (
	ipTypeName   = "net.IP"
	cidrTypeName = "net.CIDR"
)

// networks are the functions of IP addresses and CIDRs. cel-go's own library has more of them, other errors, and checks literals.
func networks() cel.EnvOption {
	ip, cidr, text := cel.OpaqueType(ipTypeName), cel.OpaqueType(cidrTypeName), []*cel.Type{cel.StringType}
	ipValue := func(a netip.Addr) ref.Val {
		return opaque[netip.Addr]{a, ip, func(a, b netip.Addr) bool { return a == b }}
	}
	cidrValue := func(p netip.Prefix) ref.Val {
		return opaque[netip.Prefix]{p, cidr, func(a, b netip.Prefix) bool { return a == b }}
	}
	withIP := func(f func(text string, a netip.Addr) ref.Val) func(ref.Val) ref.Val {
		return onText(func(s string) ref.Val {
			a, err := parseIP(s)
			if err != nil {
				return types.WrapErr(err)
			}
			return f(s, a)
		})
	}
	toIP := withIP(func(_ string, a netip.Addr) ref.Val { return ipValue(a) })
	toCIDR := onText(func(s string) ref.Val {
		p, err := parseCIDR(s)
		if err != nil {
			return types.NewErr("%s%v", badCIDR, err)
		}
		return cidrValue(p)
	})
	parses := func(parse func(ref.Val) ref.Val) cel.OverloadOpt {
		return cel.UnaryBinding(func(v ref.Val) ref.Val { return types.Bool(!types.IsError(parse(v))) })
	}
	is := func(name, id string, test func(netip.Addr) bool) cel.EnvOption {
		return cel.Function(name, cel.MemberOverload(id, []*cel.Type{ip}, cel.BoolType, cel.UnaryBinding(on(func(a netip.Addr) ref.Val { return types.Bool(test(a)) }))))
	}
	ofCIDR := func(name, id string, result *cel.Type, f func(netip.Prefix) ref.Val) cel.EnvOption {
		return cel.Function(name, cel.MemberOverload(id, []*cel.Type{cidr}, result, cel.UnaryBinding(on(f))))
	}
	containsIP := func(outer, inner ref.Val) ref.Val {
		p, ok := outer.(opaque[netip.Prefix])
		a, both := inner.(opaque[netip.Addr])
		if !ok || !both {
			return noOverload(outer)
		}
		return types.Bool(p.v.Contains(a.v))
	}
	containsCIDR := onBoth(func(a, b netip.Prefix) ref.Val { return types.Bool(a.Bits() <= b.Bits() && a.Overlaps(b)) })
	contains := func(name, id, textID string, of *cel.Type, test func(a, b ref.Val) ref.Val, parse func(ref.Val) ref.Val) cel.EnvOption {
		return cel.Function(name, cel.MemberOverload(id, []*cel.Type{cidr, of}, cel.BoolType, cel.BinaryBinding(test)),
			cel.MemberOverload(textID, []*cel.Type{cidr, cel.StringType}, cel.BoolType, cel.BinaryBinding(func(a, b ref.Val) ref.Val { return test(a, parse(b)) })))
	}
	return cel.Lib(library{
		cel.Types(ip, cidr),
		cel.Function("ip", cel.Overload("string_to_ip", text, ip, cel.UnaryBinding(toIP))),
		cel.Function("cidr", cel.Overload("string_to_cidr", text, cidr, cel.UnaryBinding(toCIDR))),
		cel.Function("isIP", cel.Overload("is_ip", text, cel.BoolType, parses(toIP))),
		cel.Function("isCIDR", cel.Overload("is_cidr", text, cel.BoolType, parses(toCIDR))),
		cel.Function("ip.isCanonical", cel.Overload("ip_is_canonical", text, cel.BoolType,
			cel.UnaryBinding(withIP(func(s string, a netip.Addr) ref.Val { return types.Bool(a.String() == s) })))),
		cel.Function("string",
			cel.Overload("ip_to_string", []*cel.Type{ip}, cel.StringType, cel.UnaryBinding(on(func(a netip.Addr) ref.Val { return types.String(a.String()) }))),
			cel.Overload("cidr_to_string", []*cel.Type{cidr}, cel.StringType, cel.UnaryBinding(on(func(p netip.Prefix) ref.Val { return types.String(p.String()) })))),
		cel.Function("family", cel.MemberOverload("ip_family", []*cel.Type{ip}, cel.IntType, cel.UnaryBinding(on(func(a netip.Addr) ref.Val {
			if a.Is4() {
				return types.Int(4)
			}
			return types.Int(6)
		})))),
		is("isUnspecified", "ip_is_unspecified", netip.Addr.IsUnspecified),
		is("isLoopback", "ip_is_loopback", netip.Addr.IsLoopback),
		is("isLinkLocalMulticast", "ip_is_link_local_multicast", netip.Addr.IsLinkLocalMulticast),
		is("isLinkLocalUnicast", "ip_is_link_local_unicast", netip.Addr.IsLinkLocalUnicast),
		is("isGlobalUnicast", "ip_is_global_unicast", netip.Addr.IsGlobalUnicast),
		ofCIDR("ip", "cidr_ip", ip, func(p netip.Prefix) ref.Val { return ipValue(p.Addr()) }),
		ofCIDR("masked", "cidr_masked", cidr, func(p netip.Prefix) ref.Val { return cidrValue(p.Masked()) }),
		ofCIDR("prefixLength", "cidr_prefix_length", cel.IntType, func(p netip.Prefix) ref.Val { return types.Int(p.Bits()) }),
		contains("containsIP", "cidr_contains_ip_ip", "cidr_contains_ip_string", ip, containsIP, toIP),
		contains("containsCIDR", "cidr_contains_cidr", "cidr_contains_cidr_string", cidr, containsCIDR, toCIDR),
	})
}

// Errors have the text that Kubernetes returns.
const (
	badCIDR  = "network address parse error during conversion from string: "
	mappedIP = "IPv4-mapped IPv6 address %q is not allowed"
)

func parseIP(s string) (netip.Addr, error) {
	switch a, err := netip.ParseAddr(s); {
	case err != nil:
		return a, fmt.Errorf("IP Address %q parse error during conversion from string: %w", s, err)
	case a.Zone() != "":
		return a, fmt.Errorf("IP address %q with zone value is not allowed", s)
	case a.Is4In6():
		return a, fmt.Errorf(mappedIP, s)
	default:
		return a, nil
	}
}

func parseCIDR(s string) (netip.Prefix, error) {
	switch p, err := netip.ParsePrefix(s); {
	case err != nil:
		return p, fmt.Errorf(badCIDR+"%w", err)
	case p.Addr().Is4In6():
		return p, fmt.Errorf(mappedIP, s)
	default:
		return p, nil
	}
}
