package encoding

import (
	"encoding/binary"
	"fmt"

	"github.com/keelson-dev/keelson/store/internal/fault"
)

// AppendBytes appends a byte string with its length.
func AppendBytes(p, b []byte) []byte {
	p = binary.AppendUvarint(p, uint64(len(b)))
	return append(p, b...)
}

// Decoder reads from Rest. After the first error, which has the kind fault.ErrCorrupt, everything it returns is zero.
type Decoder struct {
	Rest []byte
	Err  error
}

// Fail ends the decoding with an error that what describes.
func (d *Decoder) Fail(what string) {
	if d.Err == nil {
		d.Err = fmt.Errorf("%w: the encoded data %s", fault.ErrCorrupt, what)
	}
	d.Rest = nil
}

// End returns the decoding error. Unread data is an error too.
func (d *Decoder) End() error {
	if len(d.Rest) > 0 {
		d.Fail("has bytes left over")
	}
	return d.Err
}

// Byte reads a byte.
func (d *Decoder) Byte() byte {
	if len(d.Rest) == 0 {
		d.Fail("ends too early")
		return 0
	}
	b := d.Rest[0]
	d.Rest = d.Rest[1:]
	return b
}

// Fixed reads a number of eight bytes, big endian.
func (d *Decoder) Fixed() uint64 {
	if len(d.Rest) < 8 {
		d.Fail("ends too early")
		return 0
	}
	n := binary.BigEndian.Uint64(d.Rest)
	d.Rest = d.Rest[8:]
	return n
}

// Uint reads an unsigned varint.
func (d *Decoder) Uint() uint64 {
	n, size := binary.Uvarint(d.Rest)
	if size <= 0 {
		d.Fail("has a malformed number")
		return 0
	}
	d.Rest = d.Rest[size:]
	return n
}

// Int reads a signed varint.
func (d *Decoder) Int() int64 {
	n, size := binary.Varint(d.Rest)
	if size <= 0 {
		d.Fail("has a malformed number")
		return 0
	}
	d.Rest = d.Rest[size:]
	return n
}

// Count reads the length of a list whose elements take at least one byte each.
func (d *Decoder) Count() int {
	n := d.Uint()
	if n > uint64(len(d.Rest)) {
		d.Fail("has a list longer than itself")
		return 0
	}
	return int(n)
}

// Bytes reads what AppendBytes wrote. It shares the memory of Rest, and is nil if it is empty.
func (d *Decoder) Bytes() []byte {
	n := d.Count()
	if n == 0 {
		return nil
	}
	b := d.Rest[:n:n]
	d.Rest = d.Rest[n:]
	return b
}
