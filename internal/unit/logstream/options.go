package logstream

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// Options are the parameters of a declared unit's log subresource. Every release rejects parameters that it does not know.
type Options struct {
	Follow     bool
	TailBytes  int64 // -1 means all
	Previous   bool  // the last run that has failed
	Timestamps bool

	// After asks for a stream of Records, which continues an earlier one. It does not wait for the unit to start. Nil means text.
	After *Cursor
}

// Cursor is a position in the output of a unit. The zero value precedes all of it.
type Cursor struct {
	Fence  int64 `json:"fence"`
	Offset int64 `json:"offset"`
}

// ParseOptions reads a request's query.
func ParseOptions(query url.Values) (Options, error) {
	o := Options{TailBytes: -1}
	switches := o.switches()
	for name := range query {
		var err error
		switch value := query.Get(name); {
		case switches[name] != nil:
			if *switches[name], err = strconv.ParseBool(value); err != nil {
				return o, fmt.Errorf("%s is %q, want true or false", name, value)
			}
		case name == "tailBytes":
			if o.TailBytes, err = strconv.ParseInt(value, 10, 64); err != nil || o.TailBytes < 0 {
				return o, fmt.Errorf("tailBytes is %q, want a number of bytes", value)
			}
		case name == "after":
			if o.After, err = parseCursor(value); err != nil {
				return o, fmt.Errorf("after is %q, want FENCE.OFFSET", value)
			}
		case name != "timeout": // the client's own, which kubectl adds
			return o, fmt.Errorf("unknown parameter %q, want follow, tailBytes, previous or timestamps", name)
		}
	}
	if o.Previous && o.Follow {
		return o, errors.New("previous and follow are both set, but a run that has failed has no further output")
	}
	return o, nil
}

// Query is the inverse of ParseOptions. It omits the defaults.
func (o *Options) Query() url.Values {
	query := url.Values{}
	for name, on := range o.switches() {
		if *on {
			query.Set(name, "true")
		}
	}
	if o.TailBytes >= 0 {
		query.Set("tailBytes", strconv.FormatInt(o.TailBytes, 10))
	}
	if o.After != nil {
		query.Set("after", fmt.Sprintf("%d.%d", o.After.Fence, o.After.Offset))
	}
	return query
}

func (o *Options) switches() map[string]*bool {
	return map[string]*bool{"follow": &o.Follow, "previous": &o.Previous, "timestamps": &o.Timestamps}
}

func parseCursor(text string) (*Cursor, error) {
	first, second, _ := strings.Cut(text, ".")
	fence, fenceErr := strconv.ParseUint(first, 10, 63)
	offset, offsetErr := strconv.ParseUint(second, 10, 63)
	return &Cursor{int64(fence), int64(offset)}, errors.Join(fenceErr, offsetErr)
}
