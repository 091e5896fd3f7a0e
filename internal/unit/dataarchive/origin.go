//go:build linux || darwin

package dataarchive

import (
	"archive/tar"
	"encoding/json"
	"fmt"
	"os"
	"strings"
)

// originPrefix begins the comment of a global header after the first entry. Release 8f0d9d3b skips that, but would reject a change of its
// own comments, and GNU tar warns about a record with another key.
const originPrefix = "keelson-origin "

// origin is where an export is from. No unit can influence it.
type origin struct {
	Owner string `json:"owner,omitempty"` // Source.Owner

	// The user and the group of the agent.
	UID int `json:"uid"`
	GID int `json:"gid"`
}

func appendOrigin(blocks []byte, owner string) []byte {
	text, _ := json.Marshal(origin{Owner: owner, UID: os.Geteuid(), GID: os.Getegid()}) // cannot fail
	record := appendRecord(nil, commentKey, originPrefix+string(text))
	size := int64(len(record))
	blocks = appendBlock(blocks, &tar.Header{Typeflag: tar.TypeXGlobalHeader, Name: "pax_global_header", Mode: 0o600, Size: size})
	return append(append(blocks, record...), make([]byte, padding(size))...)
}

// readFrom changes nothing unless a global header has an origin.
func (o *origin) readFrom(h *tar.Header) error {
	if text, ok := strings.CutPrefix(h.PAXRecords[commentKey], originPrefix); ok {
		if err := json.Unmarshal([]byte(text), o); err != nil {
			return fmt.Errorf("the archive is corrupt: its origin is invalid: %w", err)
		}
	}
	return nil
}

// mapOwner returns a header in which the user and the group of the source agent are those of this process, unless either is root. Root
// can give files to anyone, so the numbers then have a meaning of their own. The zero origin maps nothing.
//
// A file whose owner changes loses setuid and setgid, or it would grant the permissions of a user who has never agreed to that.
func (o origin) mapOwner(h *tar.Header) *tar.Header {
	if o.UID == 0 || os.Geteuid() == 0 {
		return h
	}
	mapped := *h
	if h.Uid == o.UID {
		mapped.Uid = os.Geteuid()
	}
	if h.Gid == o.GID {
		mapped.Gid = os.Getegid()
	}
	if changed := mapped.Uid != h.Uid || mapped.Gid != h.Gid; changed && h.Typeflag != tar.TypeDir {
		mapped.Mode &^= 0o6000
	}
	return &mapped
}
