package assembly

import (
	"context"
	"net/http"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/cluster/systemobjects"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/scheduler"
)

// Extension is what one kind of control plane adds to the core. The methods are listed in the order of their first call.
type Extension interface {
	// Kinds returns the built-in kinds that can be selected, and whether these are all that Keelson has.
	Kinds() (kinds []*kind.Kind, complete bool)

	// Controllers returns the built-in controllers in addition to the core's. Plane.Kinds is set.
	Controllers() []Controller

	// SchedulerPlugins returns new instances of the default plugins, or nil if no scheduler runs.
	SchedulerPlugins() []scheduler.Plugin

	// Check reports what cannot work with Plane.Kinds and Plane.Controllers. It is the last call before Run.
	Check() error

	BeforeStore(ctx context.Context) error
	AfterStore(ctx context.Context) error

	// ServiceCIDRs is the zero value if there are no Services.
	ServiceCIDRs() systemobjects.ServiceCIDRs

	// ConfigureServer has the last word on the API server's configuration.
	ConfigureServer(cfg *apiserver.Config)

	// Admission returns the plugins that run before the application's, after them, and after the checks of permissions.
	Admission(self client.Client) (first, policies, last []admission.Plugin)

	// APIComponents returns what runs for as long as the API server does, by name.
	APIComponents() (map[string]func(context.Context) error, error)

	ConfigureHTTP(server *http.Server) error
	ConfigureObjects(cfg *systemobjects.Config)

	// OpenParts creates the clients of the API server, just before the control plane becomes ready. CloseParts is called
	// even if it fails.
	OpenParts() error

	// RunParts runs until ctx is canceled or the controllers fail. What it adds to that group stops after it has returned.
	RunParts(ctx context.Context, controllers *rungroup.Group) error

	// Migrate rewrites a kind's objects in the storage version.
	Migrate(ctx context.Context, k *kind.Kind, report []func(apiserver.Migration)) (apiserver.Migration, error)

	CloseParts() error

	// Close is the last call of every Run, however far it got.
	Close() error
}

// Controller is a built-in controller. Resources are named as by kubectl api-resources -o name.
type Controller struct {
	Name  string
	For   []string // by default it runs if all of these are served
	Needs []string // what else must be served then
	Add   func(*Term) error
}

// Term is what one control plane at a time runs. Each leadership term has a new one, since managers and schedulers run once.
type Term struct {
	Manager   *controller.Manager
	Scheduler *scheduler.Scheduler // nil if there is none; set after the controllers were added
	Plugins   []scheduler.Plugin   // the scheduler's
	Elected   bool                 // it runs only while it holds LeaderLease
}
