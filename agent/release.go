package agent

import (
	"sync"

	"github.com/keelson-dev/keelson/internal/release"
)

// releaseName is cached so that heartbeats need not parse the build information.
var releaseName = sync.OnceValue(release.Name)
