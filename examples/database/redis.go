package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
)

// redis is a client of one server. A real application would use a library.
type redis struct{ address, password string }

// clientFor returns a client with which a unit reaches a member.
func clientFor(ctx context.Context, t *agent.Task[*Member], m *Member) (redis, error) {
	secret, err := t.Secret(ctx, t.Unit.Spec.Secret)
	if err != nil {
		return redis{}, err
	}
	return redis{m.Status.Address("redis"), string(secret.Data["PASSWORD"])}, nil
}

// do sends inline commands over one connection, and returns the reply to the last.
func (r redis) do(ctx context.Context, commands ...string) (reply string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", r.address)
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	text := textproto.NewConn(conn)
	for _, command := range append([]string{fmt.Sprintf("AUTH %q", r.password)}, commands...) {
		if err = text.PrintfLine("%s", command); err != nil {
			return "", err
		}
		if reply, err = readReply(text); err != nil {
			return "", err
		}
	}
	return reply, nil
}

func readReply(text *textproto.Conn) (string, error) {
	line, err := text.ReadLine()
	switch {
	case err != nil || line == "$-1":
		return "", err
	case strings.HasPrefix(line, "-"):
		return "", errors.New(line[1:])
	case !strings.HasPrefix(line, "$"):
		return strings.TrimLeft(line, "+:"), nil
	}
	size, _ := strconv.ParseUint(line[1:], 10, 20) // no reply that this program asks for is larger
	data := make([]byte, size+2)
	_, err = io.ReadFull(text.R, data)
	return string(data[:size]), err
}

// field returns a value in the reply to INFO.
func field(info, name string) string {
	_, rest, _ := strings.Cut(info, "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}
