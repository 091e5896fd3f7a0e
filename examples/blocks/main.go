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
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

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

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	members := map[string]*store.Store{}
	for _, peer := range peers {
		cfg := store.Config{Name: peer.Name, Dir: filepath.Join(dir, peer.Name), Peers: peers, Listener: listeners[peer.Name]}
		s, err := store.Open(ctx, cfg)
		if err != nil {
			return err
		}
		defer func() { _ = s.Close() }()
		members[peer.Name] = s
	}

	var running sync.WaitGroup
	for _, peer := range peers {
		m := &member{name: peer.Name, store: members[peer.Name], front: front, processes: map[string]*task{}}
		running.Go(func() {
			if err := m.run(ctx, dir); err != nil {
				log.Printf("%s stopped: %v", m.name, err)
			}
		})
		front = netip.AddrPortFrom(front.Addr().Next(), front.Port())
	}

	defer running.Wait() // the members release their leases before the stores close
	defer stop()
	done := make(chan error, 1)
	go func() { done <- readCommands(ctx, members, input) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return nil
	}
}

func readCommands(ctx context.Context, members map[string]*store.Store, input io.Reader) error {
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
		var result store.DeleteResult
		if result, err = s.Delete(ctx, store.DeleteRequest{Key: []byte("/tasks/" + name)}); err == nil && result.Deleted == 0 {
			err = errors.New("no such task")
		}
	case verb == "kill" && len(members) == 2:
		err = errors.New("one member is already dead, and quorum needs the other two")
	case verb == "kill" && members[name] != nil:
		err = members[name].Close() // as after a crash, its leases are left to expire
		delete(members, name)
	default:
		err = errors.New("want add, remove or kill; the members are a, b and c")
	}
	return err
}
