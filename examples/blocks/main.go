// Command blocks is an orchestrator of web servers with no API server. It runs three members in one process, and reads the
// commands "add TASK", "remove TASK" and "kill MEMBER" from standard input. See docs/blocks.md.
package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/keelson-dev/keelson/store"
)

func main() {
	dir := flag.String("dir", "blocks-data", "the directory for the data of the members")
	front := netip.MustParseAddrPort("127.0.0.1:8080")
	flag.TextVar(&front, "listen", front, "the address of the first member's proxy; the others use the next two IP addresses")
	flag.Parse()
	if greeting := os.Getenv("BLOCKS_GREETING"); greeting != "" {
		log.Fatal(greet(greeting))
	}
	if err := run(*dir, front, os.Stdin); err != nil {
		log.Fatal(err)
	}
}

// greet is the process of a task. It prints its address when it is ready.
func greet(greeting string) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println(l.Addr())
	return http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, greeting) }))
}

func run(dir string, front netip.AddrPort, input io.Reader) error {
	var peers []store.Peer
	listeners := map[string]net.Listener{}
	for _, name := range []string{"a", "b", "c"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		listeners[name] = l
		peers = append(peers, store.Peer{Name: name, Addr: l.Addr().String()})
	}

	ctx := context.Background()
	var running sync.WaitGroup
	defer running.Wait()
	members := map[string]*store.Store{}
	for _, peer := range peers {
		cfg := store.Config{Name: peer.Name, Dir: filepath.Join(dir, peer.Name), Peers: peers, Listener: listeners[peer.Name]}
		s, err := store.Open(ctx, cfg)
		if err != nil {
			return err
		}
		defer func() { _ = s.Close() }() // this also stops the member's loops
		members[peer.Name] = s
		m := &member{name: peer.Name, store: s, front: front, processes: map[string]*task{}}
		running.Go(func() { log.Printf("%s stopped: %v", m.name, m.run(ctx, dir)) })
		front = netip.AddrPortFrom(front.Addr().Next(), front.Port())
	}

	lines := bufio.NewScanner(input)
	for lines.Scan() {
		if err := execute(ctx, members, lines.Text()); err != nil {
			log.Printf("%s: %v", lines.Text(), err)
		}
	}
	return lines.Err()
}

func execute(ctx context.Context, members map[string]*store.Store, line string) (err error) {
	s := cmp.Or(members["a"], members["b"]) // any live member can write
	switch verb, name, _ := strings.Cut(line, " "); {
	case name == "" || strings.Contains(name, "/"):
		err = errors.New("want add, remove or kill, and a name without slashes")
	case verb == "add":
		_, err = s.Put(ctx, store.PutRequest{Key: []byte("/tasks/" + name)})
	case verb == "remove":
		_, err = s.Delete(ctx, store.DeleteRequest{Key: []byte("/tasks/" + name)})
	case verb == "kill" && members[name] != nil && len(members) == 3:
		err = members[name].Close() // as after a crash, its leases are left to expire
		delete(members, name)
	default:
		err = errors.New("want add, remove or kill; one of a, b and c can be killed, since quorum needs two")
	}
	return err
}
