package agent

import (
	"sync"

	"github.com/keelson-dev/keelson/internal/release"
)

// releaseName spares each heartbeat from parsing the build information.
var releaseName = sync.OnceValue(release.Name)
