package manifests

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Unusable marks an error about an object that may be in a directory of samples for another purpose.
type Unusable struct{ Err error }

func (u Unusable) Error() string { return u.Err.Error() }

var kindKey = regexp.MustCompile(`(?m)(^|[{,]\s*)"?kind"?\s*:`)

// EachSample is like Each for all kinds, but a directory may contain other files: templates, patches, values of a chart, and objects for
// which f returns an Unusable. It returns why each of those was skipped. A file that paths names itself must be usable.
func EachSample(paths []string, f func(*unstructured.Unstructured) error) (skipped []error, err error) {
	for _, path := range paths {
		files, err := Files(path)
		if err != nil {
			return nil, err
		}
		found := 0
		count := func(obj *unstructured.Unstructured) error {
			err := f(obj)
			if err == nil {
				found++
			}
			return err
		}
		var reasons []error
		for _, file := range files {
			for _, err := range eachIn(file, count) {
				err = fmt.Errorf("%s: %w", file, err)
				if file == path || !errors.As(err, &Unusable{}) {
					return nil, err
				}
				reasons = append(reasons, err)
			}
		}
		if found == 0 {
			empty := fmt.Errorf("%s has no objects; subdirectories are not read, so name a file", path)
			return nil, errors.Join(slices.Insert(reasons, 0, empty)...)
		}
		skipped = append(skipped, reasons...)
	}
	return skipped, nil
}

// eachIn calls f for the objects of a file, and returns all errors.
func eachIn(file string, f func(*unstructured.Unstructured) error) (errs []error) {
	if strings.HasPrefix(filepath.Base(file), "kustomiz") {
		return nil
	}
	objects, err := Read(file, nil)
	if err != nil {
		// A mistake in a manifest must not pass for another kind of file.
		data, readErr := os.ReadFile(file)
		isOther := !kindKey.Match(data) || bytes.Contains(data, []byte("{{")) || isList(data)
		if readErr == nil && isOther {
			err = Unusable{Err: err}
		}
		return []error{err}
	}
	for _, obj := range objects {
		if obj.GetKind() == "" || obj.GetAPIVersion() == "" {
			errs = append(errs, Unusable{Err: errors.New("want an object with apiVersion and kind")})
		} else if err := f(obj); err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}
