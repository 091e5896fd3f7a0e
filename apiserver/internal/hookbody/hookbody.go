package hookbody

import (
	"errors"
	"fmt"

	utiljson "k8s.io/apimachinery/pkg/util/json"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"sigs.k8s.io/yaml"
)

// maxYAML bounds a body that is not JSON, because parsing YAML takes far more memory than its text.
const maxYAML = 3 << 20

// Decode decodes JSON, or YAML if body does not start with a brace. It ignores the Content-Type. Field names are case-sensitive.
func Decode(body []byte, into any) error {
	switch {
	case len(body) == 0:
		return errors.New("0-length response")
	case utilyaml.IsJSONBuffer(body):
		return utiljson.Unmarshal(body, into)
	case len(body) > maxYAML:
		return fmt.Errorf("the response has %d bytes and is not JSON: want JSON, or at most %d bytes of YAML", len(body), maxYAML)
	}
	converted, err := yaml.YAMLToJSON(body)
	if err != nil {
		return err
	}
	return utiljson.Unmarshal(converted, into)
}
