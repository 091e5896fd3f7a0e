package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	echoInterval = time.Second
	shortWork    = 300 * time.Millisecond
	longWork     = 2 * time.Second
	streams      = 3
	userTimeout  = time.Minute
)

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// users are the clients of one gateway. Each request has its own connection, because http.Transport repeats a GET that fails on a kept one.
type users struct {
	gateway string
	host    string // of the requests; empty means gateway
	dial    dialFunc
	tally   *tally
	leave   func() // lets the requests and echoes in flight finish
	wait    func()
}

func startUsers(ctx context.Context, gateway string, rate int, dial dialFunc, t *tally) *users {
	var group sync.WaitGroup
	present, leave := context.WithCancel(ctx)
	u := &users{gateway: gateway, dial: dial, tally: t, leave: leave, wait: group.Wait}
	group.Go(func() {
		for i := 0; rungroup.Sleep(present, time.Second/time.Duration(rate)); i++ {
			group.Go(func() { u.request(ctx, i) })
		}
	})
	for range streams {
		group.Go(func() {
			for rungroup.Sleep(present, echoInterval) {
				u.stream(ctx, present)
			}
		})
	}
	return u
}

func (u *users) request(ctx context.Context, i int) {
	method, body, work, query := http.MethodGet, "", shortWork, ""
	if i%2 == 1 {
		method, body = http.MethodPost, fmt.Sprintf("%01000d", i)
	}
	if i%7 == 6 {
		work = longWork
	}
	if i%5 == 4 {
		query = "?close"
	}
	began := time.Now()
	err := u.exchange(ctx, method, "/work/"+work.String()+query, body, nil, func(r *http.Response, _ net.Conn) error {
		got, err := io.ReadAll(r.Body)
		if err == nil && (r.StatusCode != http.StatusOK || string(got) != method+body) {
			return fmt.Errorf("%s through %s: %s: %.200q", method, u.gateway, r.Status, got)
		}
		return err
	})
	u.tally.request(time.Since(began)-work, err)
}

// stream uses one stream until it is cut or the users leave. Opening it counts as a request.
func (u *users) stream(ctx, present context.Context) {
	began := time.Now()
	upgrade := http.Header{"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}
	err := u.exchange(ctx, http.MethodGet, "/stream", "", upgrade, func(r *http.Response, conn net.Conn) error {
		if r.StatusCode != http.StatusSwitchingProtocols {
			return fmt.Errorf("upgrade through %s: %s", u.gateway, r.Status)
		}
		u.tally.request(time.Since(began), nil)
		for rungroup.Sleep(present, echoInterval) {
			if err := u.echo(conn); err != nil {
				u.tally.cut(u.gateway, r.Header.Get("Unit"), err)
				break
			}
		}
		return nil
	})
	if err != nil {
		u.tally.request(time.Since(began), err)
	}
}

func (u *users) echo(conn net.Conn) error {
	began, message := time.Now(), []byte{0}
	defer func() { u.tally.delay(time.Since(began)) }()
	if err := conn.SetDeadline(began.Add(userTimeout)); err != nil {
		return err
	}
	if _, err := conn.Write(message); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, message)
	return err
}

// exchange sends a request, and keeps its connection open until use returns.
func (u *users) exchange(ctx context.Context, method, path, body string, h http.Header, use func(*http.Response, net.Conn) error) error {
	request, err := http.NewRequest(method, "http://"+u.gateway+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header, request.Host = h, u.host
	conn, err := u.dial(ctx, "tcp", u.gateway)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := conn.SetDeadline(time.Now().Add(userTimeout)); err != nil {
		return err
	}
	if err := request.Write(conn); err != nil {
		return err
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	return use(response, conn)
}
