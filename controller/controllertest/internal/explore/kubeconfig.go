package explore

import (
	"os"
	"sync"
)

const kubeconfigVariable = "KUBECONFIG"

// noKubeconfig is a path that cannot be read, and that explains itself in the error. After a path that merely does not exist, client-go
// would fall back to the cluster that the test runs in.
const noKubeconfig = os.DevNull + "/Explore hides your kubeconfig, so give the controller the configuration of its manager"

// environment counts the searches that hide the kubeconfig. They may be in parallel tests, which rules out testing.T.Setenv.
var environment struct {
	sync.Mutex
	searches int
	previous string
	wasSet   bool
}

// hideKubeconfig keeps controllers from loading the user's kubeconfig, as ctrl.GetConfig does, until restore is called.
func hideKubeconfig() (restore func()) {
	environment.Lock()
	defer environment.Unlock()
	if environment.searches++; environment.searches == 1 {
		environment.previous, environment.wasSet = os.LookupEnv(kubeconfigVariable)
		_ = os.Setenv(kubeconfigVariable, noKubeconfig) // it fails only for an invalid name or value
	}

	return func() {
		environment.Lock()
		defer environment.Unlock()
		switch environment.searches--; {
		case environment.searches > 0:
		case environment.wasSet:
			_ = os.Setenv(kubeconfigVariable, environment.previous)
		default:
			_ = os.Unsetenv(kubeconfigVariable)
		}
	}
}
