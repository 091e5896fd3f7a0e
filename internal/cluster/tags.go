package cluster

import (
	"errors"
	"fmt"
	"log"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/crd"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/internal/kubernetes/structtags"
	"github.com/keelson-dev/keelson/internal/workloop"
)

// applyTags passes the kinds of Parts to crd.Tagged, if they have tags that it has not applied yet. Without tags a kind is served as it is,
// which saves a validation on every write.
func (c *Config) applyTags(plan *assembly.Plan) error {
	var errs []error
	for i, k := range c.Kinds {
		if !plan.Brings(k) || c.isSet(k) {
			continue
		}
		if len(structtags.Ignored(k)) == 0 && !structtags.Mistaken(k) {
			continue
		}
		tagged, err := crd.Tagged(kind.Untyped(k))
		if err != nil {
			errs = append(errs, fmt.Errorf("parts: %w", err))
		}
		c.Kinds[i] = tagged.Kind()
	}
	return errors.Join(errs...)
}

// warnOfIgnoredTags logs the application's kinds whose struct tags have no effect. Without a logger it uses the standard one, because
// invalid objects would otherwise be accepted silently.
func (c *Core) warnOfIgnoredTags() {
	for _, k := range c.cfg.Kinds {
		ignored := structtags.Ignored(k)
		if len(ignored) == 0 || c.cfg.isSet(k) { // the kind of a set's units validates its template
			continue
		}
		text := fmt.Sprintf("struct tags of the kind %s (%s) have no effect (%s): "+
			"list the kind in Parts, or pass it to crd.Tagged after any With",
			k.Name, k.APIVersion(), strings.Join(ignored, ", "))
		if !workloop.Silent(c.log) {
			c.log.Warn(text)
		} else {
			log.Print("keelson: " + text)
		}
	}
}

func (c *Config) isSet(k *kind.Kind) bool {
	for _, a := range c.Agents {
		for _, units := range a.Runs {
			if units != nil && k.Is(units.Untyped().Sets) {
				return true
			}
		}
	}
	return false
}
