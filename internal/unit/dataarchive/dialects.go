//go:build linux || darwin

package dataarchive

import (
	"archive/tar"
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// The types that GNU tar writes with --listed-incremental and --label.
const (
	typeDumpDir = 'D'
	typeVolume  = 'V'
)

const (
	aclPrefix = "SCHILY.acl."

	// maxSkipped limits Summary.Skipped.
	maxSkipped = 8
)

// translate rewrites an entry of an ordinary tar file in the terms of an export.
func (e *extraction) translate(h *tar.Header, content io.Reader) error {
	listing := io.Reader(strings.NewReader(h.PAXRecords["GNU.dumpdir"]))
	if h.Typeflag == typeDumpDir {
		h.Typeflag, listing = tar.TypeDir, content
	}
	if h.Typeflag == tar.TypeDir {
		if err := checkDumpDir(listing); err != nil {
			return err
		}
	}

	for _, key := range slices.Sorted(maps.Keys(h.PAXRecords)) {
		acl, isACL := strings.CutPrefix(key, aclPrefix)
		attribute, isAttribute := strings.CutPrefix(key, attributePrefix)
		isPOSIXACL := isACL && (acl == "access" || acl == "default")
		switch {
		case isPOSIXACL && runtime.GOOS == "linux":
			if err := translateACL(h, acl); err != nil {
				return err
			}
		case isACL: // such as those of macOS
			e.noteSkipped(key)
		case isAttribute && runtime.GOOS == "linux" && !hasLinuxNamespace(attribute):
			e.noteSkipped(attribute)
		default:
			continue
		}
		delete(h.PAXRecords, key)
	}
	return nil
}

func (e *extraction) noteSkipped(name string) {
	if name = fmt.Sprintf("%.100s", name); len(e.Skipped) < maxSkipped && !slices.Contains(e.Skipped, name) {
		e.Skipped = append(e.Skipped, name)
	}
}

func hasLinuxNamespace(attribute string) bool {
	namespace, _, _ := strings.Cut(attribute, ".")
	return slices.Contains([]string{"user", "trusted", "security", "system"}, namespace)
}

// checkDumpDir reads GNU tar's list of a directory's entries. Each ends with a zero, and begins with N if the archive lacks it.
func checkDumpDir(listing io.Reader) error {
	for entries := bufio.NewReader(listing); ; {
		entry, err := entries.ReadSlice(0)
		switch {
		case len(entry) > 0 && entry[0] == 'N':
			name := strings.TrimSuffix(string(entry[1:]), "\x00")
			return fmt.Errorf("the archive is incremental, and lacks %.300q: create a full one", name)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
	}
}

// The tags of the entries of an ACL, in the order that Linux requires. See linux/posix_acl.h.
const (
	aclOwner = 1 << iota
	aclUser
	aclOwningGroup
	aclGroup
	aclMask
	aclOther
)

// aclEntry has the layout of an entry in the extended attribute.
type aclEntry struct {
	Tag, Permissions uint16
	ID               uint32
}

// translateACL adds the extended attribute for the access or default ACL that a header has as text, unless it has that too.
func translateACL(h *tar.Header, which string) error {
	key := attributePrefix + "system.posix_acl_" + which
	if _, ok := h.PAXRecords[key]; ok {
		return nil
	}

	var entries []aclEntry
	for text := range strings.FieldsFuncSeq(h.PAXRecords[aclPrefix+which], func(r rune) bool { return r == ',' || r == '\n' }) {
		entry, ok := parseACLEntry(text)
		if !ok {
			return fmt.Errorf("its ACL has the entry %.100q, want one with a numeric ID: add --xattrs to the options of GNU tar", text)
		}
		if entry.Tag == aclMask && which == "access" { // the mode sets the mask, but bsdtar writes the group's permissions there
			h.Mode = h.Mode&^0o070 | int64(entry.Permissions)<<3
		}
		entries = append(entries, entry)
	}
	slices.SortFunc(entries, func(a, b aclEntry) int { return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.ID, b.ID)) })

	const version = 2
	value, err := binary.Append(binary.LittleEndian.AppendUint32(nil, version), binary.LittleEndian, entries)
	h.PAXRecords[key] = string(value)
	return err
}

// parseACLEntry parses TAG:[NAME]:PERMISSIONS[:ID]. A name without an ID is invalid, since it may mean another user on this machine.
func parseACLEntry(text string) (_ aclEntry, ok bool) {
	fields := strings.Split(text, ":")
	if len(fields) < 3 || len(fields[2]) != len("rwx") {
		return aclEntry{}, false
	}
	entry := aclEntry{ID: math.MaxUint32}
	for i := range 3 {
		if fields[2][i] == "rwx"[i] {
			entry.Permissions |= 4 >> i
		}
	}

	if fields[1] == "" {
		entry.Tag, ok = map[string]uint16{"user": aclOwner, "group": aclOwningGroup, "mask": aclMask, "other": aclOther}[fields[0]]
		return entry, ok
	}
	number := fields[1]
	if len(fields) > 3 {
		number = fields[3]
	}
	id, err := strconv.ParseUint(number, 10, 32)
	entry.ID = uint32(id)
	entry.Tag, ok = map[string]uint16{"user": aclUser, "group": aclGroup}[fields[0]]
	return entry, ok && err == nil
}
