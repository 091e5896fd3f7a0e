package hostnet

import "math"

// MaxFiles is how many files and connections the process may have open: as many as there is memory for.
func MaxFiles() int { return math.MaxInt }
