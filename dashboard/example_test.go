package dashboard_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"net/http"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/dashboard"
)

func ExampleNew() {
	token := rand.Text()
	cluster, err := keelson.New(keelson.Config{
		Listen: "127.0.0.1:6443",
		Tokens: map[string]authn.User{token: {Name: "ann", Groups: []string{"system:masters"}}},
	})
	if err != nil {
		log.Fatal(err)
	}
	go func() { log.Fatal(cluster.Run(context.Background())) }()

	fmt.Println("log in at http://127.0.0.1:8080/ui/ with", token)
	http.Handle("/ui/", dashboard.New(cluster))
	log.Fatal(http.ListenAndServe("127.0.0.1:8080", nil))
}
