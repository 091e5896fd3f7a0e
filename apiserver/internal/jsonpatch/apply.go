package jsonpatch

import (
	"errors"
	"fmt"
	"strings"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"

	"github.com/keelson-dev/keelson/internal/host/footprint"
)

// The library decodes a document level by level along each path, and keeps a copy of each level. It copies a list to insert or
// remove an item.
const (
	maxLevels = 64 << 20  // bytes of those copies for one document
	maxWork   = 512 << 20 // the cost of all the intermediate documents of one patch
	maxShifts = 64 << 20  // items of lists that are copied
)

// Apply returns the patched document, which may have at most limit bytes. It does not change its arguments.
func Apply(document []byte, patch jsonpatch.Patch, limit int) (_ []byte, err error) {
	defer func() {
		if recover() != nil { // The library panics on some malformed operations.
			err = errors.New("an operation found or was given null where it needs a value")
		}
	}()
	var types footprint.Types
	reach := reachOf(&types, patch)
	original := types.JSON(document, nil)
	// Each copy can double the document, and the library's own limit is a global variable, so the size is checked after each copy.
	size, start, work := original, 0, int64(0)
	for i, operation := range patch {
		if operation.Kind() != "copy" && i < len(patch)-1 {
			continue
		}
		if start > 0 {
			size = types.JSON(document, nil)
		}
		if err := size.CheckGrowth(original); err != nil {
			return nil, fmt.Errorf("the patched object has grown too large: %w", err)
		}
		if err := reach.check(size, len(document)); err != nil {
			return nil, err
		}
		if work += size.Cost() + size.Nested(reach.depth); work > maxWork && start > 0 {
			return nil, fmt.Errorf("the patch has too many copy operations for an object of %d bytes", len(document))
		}
		if document, err = patch[start : i+1].Apply(document); err != nil {
			return nil, err
		}
		if len(document) > limit {
			return nil, fmt.Errorf("the patched object has %d bytes, at most %d are accepted", len(document), limit)
		}
		start = i + 1
	}
	return document, nil
}

// Cost estimates the memory that Apply needs in addition to that of decoding the document and the patch, in bytes.
func Cost(document []byte, patch jsonpatch.Patch) int64 {
	var types footprint.Types
	reach, size := reachOf(&types, patch), types.JSON(document, nil)
	cost := size.Nested(reach.depth) + reach.nested
	if reach.copies > 0 {
		const doublings = 20 // more than any document can take
		cost += (size.Cost() + reach.values) << min(reach.copies, doublings)
	}
	return min(cost, footprint.MaxCost)
}

// reach is how far the operations of a patch go into a document.
type reach struct {
	depth   int   // the most levels that an operation decodes
	shifts  int   // the operations that may insert or remove an item of a list
	copies  int   // the copy operations
	moves   int   // the move operations
	values  int64 // the cost of the operations' values
	nested  int64 // the bytes of their levels
	longest int   // the longest list in them
}

func reachOf(types *footprint.Types, patch jsonpatch.Patch) (r reach) {
	for _, operation := range patch {
		path, _ := operation.Path() // The library reports what is missing.
		kind, depth := operation.Kind(), strings.Count(path, "/")
		if kind == "copy" || kind == "move" {
			from, _ := operation.From()
			depth = max(depth, strings.Count(from, "/"))
		}
		if value := operation["value"]; value != nil {
			size := types.JSON(*value, nil)
			r.values += size.Cost()
			r.nested += size.Nested(size.Depth)
			r.longest = max(r.longest, size.Longest)
			if kind == "test" { // It decodes as deep as it compares.
				depth += size.Depth
			}
		}
		r.depth = max(r.depth, depth)
		if kind != "test" && kind != "replace" {
			r.shifts++
		}
		if kind == "copy" {
			r.copies++
		}
		if kind == "move" {
			r.moves++
		}
	}
	return r
}

func (r reach) check(document footprint.Size, length int) error {
	moved := int64(r.moves) * int64(r.depth) * (int64(length) + r.nested) // Each move can put all of it that much deeper, or less deep.
	if document.Nested(r.depth)+r.nested > maxLevels || moved > maxWork {
		return fmt.Errorf("the patch goes %d levels deep, too far or too often for an object of this size: use an update", r.depth)
	}
	if longest := max(document.Longest, r.longest); int64(r.shifts)*int64(longest) > maxShifts {
		return fmt.Errorf("the patch has %d operations, too many for a list of %d items: replace the list", r.shifts, longest)
	}
	return nil
}
