package jsonpatch

import (
	"errors"
	"fmt"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
)

const maxWork = 256 << 20 // bytes of all the intermediate documents of one patch

// Apply returns the patched document, which may have at most limit bytes. It does not change its arguments.
func Apply(document []byte, patch jsonpatch.Patch, limit int) (_ []byte, err error) {
	defer func() {
		if recover() != nil { // The library panics on some malformed operations.
			err = errors.New("an operation found or was given null where it needs a value")
		}
	}()
	// Each copy can double the document, and the library's own limit is a global variable, so the size is checked after each copy.
	start, work := 0, 0
	for i, operation := range patch {
		if operation.Kind() != "copy" && i < len(patch)-1 {
			continue
		}
		if document, err = patch[start : i+1].Apply(document); err != nil {
			return nil, err
		}
		if len(document) > limit {
			return nil, fmt.Errorf("the patched object has %d bytes, at most %d are accepted", len(document), limit)
		}
		if start, work = i+1, work+len(document); work > maxWork {
			return nil, fmt.Errorf("the patch has too many copy operations for an object of %d bytes", len(document))
		}
	}
	return document, nil
}
