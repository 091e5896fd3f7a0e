package nodeipam

import (
	"net/netip"
)

// maxBlocks is the base-2 logarithm of the maximum number of node CIDRs in a cluster CIDR. Source: kube-controller-manager.
const maxBlocks = 16

// pool is a cluster CIDR, divided into blocks of equal size. It is stateless: the caller passes in the CIDRs that are taken.
type pool struct {
	whole netip.Prefix
	bits  int // of a block
}

func (p pool) blocks() int { return 1 << (p.bits - p.whole.Bits()) }

// block returns the i-th block.
func (p pool) block(i int) netip.Prefix {
	addr := p.whole.Masked().Addr().AsSlice()
	for bit := p.bits - 1; i > 0; bit, i = bit-1, i>>1 {
		addr[bit/8] |= byte(i&1) << (7 - bit%8)
	}
	first, _ := netip.AddrFromSlice(addr)
	return netip.PrefixFrom(first, p.bits)
}

// index returns the number of the block that contains an address of the pool.
func (p pool) index(a netip.Addr) int {
	addr, i := a.AsSlice(), 0
	for bit := p.whole.Bits(); bit < p.bits; bit++ {
		i = i<<1 | int(addr[bit/8]>>(7-bit%8)&1)
	}
	return i
}

// free returns the first block that overlaps no taken CIDR, starting at from and wrapping around. ok is false if there is none.
func (p pool) free(taken []netip.Prefix, from int) (i int, ok bool) {
	used := make([]bool, p.blocks())
	for _, t := range taken {
		if !t.IsValid() || !p.whole.Overlaps(t) {
			continue
		}
		first, n := 0, len(used) // it covers the whole pool
		if t.Bits() > p.whole.Bits() {
			first, n = p.index(t.Addr()), 1
			if t.Bits() < p.bits {
				first = p.index(t.Masked().Addr())
				n = 1 << (p.bits - t.Bits())
			}
		}
		for j := range n {
			used[first+j] = true
		}
	}
	for j := range used {
		if i := (from + j) % len(used); !used[i] {
			return i, true
		}
	}
	return 0, false
}
