package manifests

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/internal/yamlfile"
)

// Files returns path if it is a file, and otherwise the YAML and JSON files in that directory, except the patches that its
// kustomization lists.
func Files(path string) ([]string, error) {
	info, err := os.Stat(path)
	if err != nil || !info.IsDir() {
		return []string{path}, err
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	var files []string
	patches := patchesIn(path)
	for _, e := range entries {
		isManifest := slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(e.Name()))
		if isManifest && !e.IsDir() && !slices.Contains(patches, e.Name()) {
			files = append(files, filepath.Join(path, e.Name()))
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s: no files, want .yaml, .yml or .json", path)
	}
	return files, nil
}

// patchesIn returns the files that the kustomization of a directory uses as patches. They look like objects, but are incomplete.
func patchesIn(dir string) []string {
	var kustomization struct {
		Patches, PatchesJSON6902 []struct{ Path string }
		PatchesStrategicMerge    []string
	}
	data, err := os.ReadFile(filepath.Join(dir, "kustomization.yaml"))
	if err != nil {
		data, err = os.ReadFile(filepath.Join(dir, "kustomization.yml"))
	}
	if err != nil || yaml.Unmarshal(data, &kustomization) != nil {
		return nil
	}
	files := kustomization.PatchesStrategicMerge
	for _, patch := range slices.Concat(kustomization.Patches, kustomization.PatchesJSON6902) {
		files = append(files, patch.Path)
	}
	for i, file := range files {
		files[i] = filepath.Clean(file)
	}
	return files
}

// Each calls f for the objects of the given kinds, or of all kinds, in files and directories. It skips kustomization files. A path
// without such an object is an error. Errors name the file.
func Each(paths, kinds []string, f func(*unstructured.Unstructured) error) error {
	for _, path := range paths {
		files, err := Files(path)
		if err != nil {
			return err
		}
		found := 0
		for _, file := range files {
			if strings.HasPrefix(filepath.Base(file), "kustomiz") {
				continue
			}
			objects, err := Read(file, kinds)
			if err != nil {
				return fmt.Errorf("%s: %w", file, err)
			}
			found += len(objects)
			for _, obj := range objects {
				if err := f(obj); err != nil {
					return fmt.Errorf("%s: %w", file, err)
				}
			}
		}
		switch {
		case found > 0:
		case len(kinds) > 0:
			return fmt.Errorf("%s has no object of the kinds %s", path, strings.Join(kinds, ", "))
		default:
			return fmt.Errorf("%s has no objects", path)
		}
	}
	return nil
}

// Read returns a file's objects of the given kinds, or of all kinds if none is given. The items of a List count as objects.
func Read(file string, kinds []string) ([]*unstructured.Unstructured, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return Parse(data, kinds)
}

// Parse is like Read for the content of a file.
func Parse(data []byte, kinds []string) ([]*unstructured.Unstructured, error) {
	documents, err := yamlfile.Documents(data)
	if err != nil {
		return nil, err
	}
	unwanted := func(obj *unstructured.Unstructured) bool {
		return len(obj.Object) == 0 || (len(kinds) > 0 && !slices.Contains(kinds, obj.GetKind()))
	}
	var out []*unstructured.Unstructured
	for _, d := range documents {
		obj, err := objectOf(&d, unwanted)
		if err != nil && len(kinds) > 0 && isList(d.Text) { // such as a JSON patch for kustomize
			continue
		}
		if err != nil {
			return nil, err
		}
		if obj.GetKind() != "List" {
			out = append(out, obj)
			continue
		}
		list, err := obj.ToList()
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", d.Line, err)
		}
		for i := range list.Items {
			out = append(out, &list.Items[i])
		}
	}
	return slices.DeleteFunc(out, unwanted), nil
}

func isList(text []byte) bool {
	var items []any
	return yaml.Unmarshal(text, &items) == nil && len(items) > 0
}

func objectOf(d *yamlfile.Document, unwanted func(*unstructured.Unstructured) bool) (*unstructured.Unstructured, error) {
	data, strictErr := d.JSON()
	if strictErr != nil {
		var err error
		if data, err = yaml.YAMLToJSON(d.Text); err != nil {
			return nil, strictErr
		}
	}
	obj := &unstructured.Unstructured{}
	if err := json.Unmarshal(data, &obj.Object); err != nil {
		return nil, fmt.Errorf("line %d: want an object with apiVersion and kind", d.Line)
	}
	// A duplicate key does no harm in an object that is skipped. The strict parser also treats a key that overrides a merged one as a
	// duplicate.
	if strictErr != nil && !unwanted(obj) && !bytes.Contains(d.Text, []byte("<<:")) {
		return nil, strictErr
	}
	if misread := obj.GetKind(); strings.ContainsFunc(misread, func(c rune) bool { return c > unicode.MaxASCII }) {
		return nil, fmt.Errorf("line %d: kind %q: want a name in ASCII", d.Line, misread)
	}
	return obj, nil
}
