package dashboard_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/logging"
)

// currentUser stands for the application's login.
func currentUser(r *http.Request) (authn.User, bool) {
	switch name, password, _ := r.BasicAuth(); {
	case name == "ann" && password == "ann's password":
		return authn.User{Name: "app:ann", Groups: []string{authn.GroupMasters}}, true
	case name == "bob" && password == "bob's password":
		return authn.User{Name: "app:bob"}, true
	}
	return authn.User{}, false
}

// mount adds the API and the dashboard to the application's mux, behind its login.
func mount(mux *http.ServeMux, cp *controlplane.ControlPlane) error {
	api := func(w http.ResponseWriter, r *http.Request) {
		user, ok := currentUser(r)
		if !ok {
			http.Error(w, "log in first", http.StatusUnauthorized)
			return
		}
		cp.HandlerFor(user).ServeHTTP(w, r)
	}
	ui, err := dashboard.NewWithConfig(cp, dashboard.Config{User: currentUser})
	if err != nil {
		return err
	}
	mux.Handle("/cluster/", http.StripPrefix("/cluster", http.HandlerFunc(api)))
	mux.Handle("/ui/", ui)
	return nil
}

// serve runs the application's server and the control plane until ctx is canceled or one of them fails.
func serve(ctx context.Context, server *http.Server, listener net.Listener, cp *controlplane.ControlPlane) error {
	group, ctx := errgroup.WithContext(ctx)
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	group.Go(func() error { return cp.Run(running) })
	group.Go(func() error {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			return err
		}
		return nil
	})
	group.Go(func() error {
		defer stop() // the control plane outlasts the requests in flight
		<-ctx.Done()
		grace, cancel := context.WithTimeout(running, 30*time.Second)
		defer cancel()
		return server.Shutdown(grace)
	})
	return group.Wait()
}

// A control plane inside an existing server, with that server's mux, login and logger.
func Example_embedding() {
	cp, err := controlplane.New(controlplane.Config{Logger: logging.FromSlog(slog.Default())})
	if err != nil {
		log.Fatal(err)
	}
	mux := http.NewServeMux()
	if err := mount(mux, cp); err != nil {
		log.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	ctx, shutDown := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() {
		stopped <- serve(ctx, &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}, listener, cp)
	}()

	watch, err := http.Get("http://ann:ann's%20password@" + listener.Addr().String() + "/cluster/api/v1/namespaces?watch=true")
	if err != nil {
		log.Fatal(err)
	}
	defer watch.Body.Close()
	fmt.Println("watch:", watch.Status)
	shutDown()
	fmt.Println("shutdown:", <-stopped)
	// Output:
	// watch: 200 OK
	// shutdown: <nil>
}
