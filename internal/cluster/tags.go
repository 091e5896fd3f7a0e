package cluster

import (
	"fmt"
	"log"
	"strings"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/cluster/structtags"
)

// warnOfIgnoredTags logs the application's kinds whose struct tags have no effect. Without a logger it uses the standard one, because
// invalid objects would otherwise be accepted without any sign.
func (c *Core) warnOfIgnoredTags() {
	for _, k := range c.cfg.Kinds {
		ignored := structtags.Ignored(k)
		if len(ignored) == 0 || c.cfg.isSet(k) { // the kind of a set's units validates its template
			continue
		}
		text := fmt.Sprintf("struct tags of the kind %s (%s) have no effect (%s): pass the kind to crd.Tagged, after any call of With",
			k.Name, k.APIVersion(), strings.Join(ignored, ", "))
		if c.log.Core().Enabled(zap.ErrorLevel) {
			c.log.Warn(text)
		} else {
			log.Print("keelson: " + text)
		}
	}
}

func (c *Config) isSet(k *kind.Kind) bool {
	for _, a := range c.Agents {
		for _, units := range a.Runs {
			if k.Is(units.Untyped().Sets) {
				return true
			}
		}
	}
	return false
}
