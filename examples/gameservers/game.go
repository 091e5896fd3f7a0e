package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"

	"github.com/keelson-dev/keelson/agent"
)

// serverRunner runs the servers of a host.
type serverRunner struct{ host *Host }

// run starts a process of the game on a free UDP port, and reports it as ready once it responds.
func (r serverRunner) run(ctx context.Context, t *agent.Task[*Server]) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	listener, err := net.ListenPacket("udp", net.JoinHostPort(r.host.Status.IP, "0"))
	if err != nil {
		return err
	}
	address := listener.LocalAddr().String()
	socket, err := listener.(*net.UDPConn).File()
	listener.Close()
	if err != nil {
		return err
	}
	defer socket.Close()

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		if _, err := send(ctx, address, "ping"); err == nil {
			// This fails only if the server has stopped meanwhile.
			_ = t.UpdateStatus(ctx, func(s *Server) { s.Status.Ready, s.Status.Address = true, address })
		}
	}()
	cmd := exec.Command(binary, "game", "--", t.Unit.Spec.Version)
	cmd.ExtraFiles = []*os.File{socket}
	return t.RunCommand(ctx, cmd)
}

// send returns a server's response to a message.
func send(ctx context.Context, address, message string) (string, error) {
	conn, err := net.Dial("udp", address)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, err := fmt.Fprint(conn, message); err != nil {
		return "", err
	}
	response := make([]byte, 1024)
	n, err := conn.Read(response)
	return string(response[:n]), err
}

func gameCommand() *cobra.Command {
	run := func(cmd *cobra.Command, args []string) error { return play(cmd.Context(), args[0]) }
	return &cobra.Command{Use: "game VERSION", Hidden: true, Args: cobra.ExactArgs(1), RunE: run}
}

// play stands in for a game. It responds to each message with its version, and the message "quit" ends the match.
func play(ctx context.Context, version string) error {
	conn, err := net.FilePacketConn(os.NewFile(3, "socket"))
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	for message := make([]byte, 1024); ; {
		n, player, err := conn.ReadFrom(message)
		if err != nil {
			return err
		}
		fmt.Printf("%s: %q\n", player, message[:n])
		_, _ = conn.WriteTo([]byte(version), player) // one player's failure does not end the match
		if strings.TrimSpace(string(message[:n])) == "quit" {
			return nil
		}
	}
}
