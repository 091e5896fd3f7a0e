package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/store"
)

const membersPath = "/apis/keelson.dev/v1/members"

func (p *Program) memberCommand() *cobra.Command {
	return group("member", "List and remove control planes, move the leader, and recover from a lost quorum",
		p.memberList(), p.memberWait(), p.memberRemove(), p.memberMoveLeader(), p.memberVerify(), p.memberRecover())
}

// members works without quorum, except for a single control plane.
func (r *remote) members(ctx context.Context) ([]adminapi.Member, error) {
	var list adminapi.List[struct {
		Metadata metav1.ObjectMeta
		Status   adminapi.Member
	}]
	err := r.call(ctx, http.MethodGet, membersPath, nil, &list)
	if apierrors.IsNotFound(err) { // the resource appears with the second member
		var status adminapi.Status
		err = r.call(ctx, http.MethodGet, adminapi.StatusPath, nil, &status)
		return status.Members, err
	}
	var members []adminapi.Member
	for _, item := range list.Items {
		item.Status.Name = item.Metadata.Name
		members = append(members, item.Status)
	}
	return members, err
}

func findMember(members []adminapi.Member, name string) (adminapi.Member, error) {
	var names []string
	for _, m := range members {
		if m.Name == name {
			return m, nil
		}
		names = append(names, m.Name)
	}
	return adminapi.Member{}, fmt.Errorf("there is no member %q: want one of %s", name, strings.Join(names, ", "))
}

func printMembers(w io.Writer, members []adminapi.Member) {
	fmt.Fprintln(w, "NAME\tADDRESS\tRELEASE\tROLE\tSAFE-TO-STOP\tSTATE")
	for _, m := range members {
		role := "learner"
		if m.Leader {
			role = "leader"
		} else if m.Voter {
			role = "voter"
		}
		address, release := cmp.Or(m.Address, "-"), cmp.Or(m.Release, "-")
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%t\t%s\n", m.Name, address, release, role, m.SafeToStop, cmp.Or(m.Problem, "healthy"))
	}
}

func (p *Program) memberList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the control planes, also without quorum", Example: p.example("$0 member list")}
	return p.quick(withOutput(cmd), func(ctx context.Context, r *remote, _ []string) error {
		members, err := r.members(ctx)
		if err != nil {
			return err
		}
		return printResult(cmd, adminapi.List[adminapi.Member]{Items: members}, func(w io.Writer) { printMembers(w, members) })
	})
}

func (p *Program) memberWait() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "wait NAME",
		Short:   "Wait until the cluster would keep its quorum, agents and nodes without a member",
		Example: p.example("$0 member wait two && systemctl restart " + p.Name),
		Args:    arguments(1, 1),
	}
	return p.remoteCommand(withTimeout(cmd, 5*time.Minute), func(ctx context.Context, r *remote, args []string) error {
		err := r.await(ctx, func() (string, error) {
			members, err := r.members(ctx)
			if err != nil {
				return "", err
			}
			if m, err := findMember(members, args[0]); err != nil || m.SafeToStop {
				return "", err
			}
			var pending []string
			for _, m := range members {
				if m.Name != args[0] && (!m.Healthy || !m.Voter) {
					pending = append(pending, fmt.Sprintf("%s (%s)", m.Name, cmp.Or(m.Problem, "a learner")))
				}
			}
			if len(members) < 3 {
				return "", fmt.Errorf("the cluster has no quorum without %s: it takes three members to stop one", args[0])
			}
			return cmp.Or(strings.Join(pending, ", "), "agents and nodes to learn of the new members"), nil
		})
		if err != nil {
			return err
		}
		return r.done("%s is safe to stop", args[0])
	})
}

func (p *Program) memberRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "remove NAME",
		Short:   "Permanently remove a control plane, unless that would cost the quorum",
		Example: p.example("$0 member remove two"),
		Args:    arguments(1, 1),
	}
	return p.remoteCommand(withTimeout(withConfirmation(cmd), 5*time.Minute), func(ctx context.Context, r *remote, args []string) error {
		members, err := r.members(ctx)
		if err == nil {
			_, err = findMember(members, args[0])
		}
		if err != nil {
			return err
		}
		if len(members) == 1 {
			return fmt.Errorf("%s is the only member", args[0])
		}
		if err := r.confirm(ctx, args[0]+" will stop, and can only join again with an empty data directory and another name."); err != nil {
			return err
		}
		path := membersPath + "/" + url.PathEscape(args[0])
		// A dry run is unavailable until agents and nodes know another member. The removal would wait for that silently.
		dryRun := func() (string, error) { return "", r.call(ctx, http.MethodDelete, path+"?dryRun=All", nil, nil) }
		if err := r.await(ctx, dryRun); err != nil {
			return err
		}
		if err := r.call(ctx, http.MethodDelete, path, nil, nil); err != nil {
			return err
		}
		return r.done("removed %s; delete its data directory, which holds the cluster's keys", args[0])
	})
}

func (p *Program) memberMoveLeader() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "move-leader [NAME]",
		Short:   "Make a member, or any other healthy voter, the store's leader",
		Example: p.example("$0 member move-leader two"),
		Args:    arguments(0, 1),
	}
	return p.quick(withOutput(cmd), func(ctx context.Context, r *remote, args []string) error {
		leader := adminapi.Leader{Name: cmp.Or(args...)}
		if err := r.call(ctx, http.MethodPost, adminapi.LeaderPath, leader, &leader); err != nil {
			return err
		}
		return printResult(cmd, leader, func(w io.Writer) { fmt.Fprintln(w, leader.Name, "is the leader") })
	})
}

// localCommand makes cmd work on the data directory of a control plane that is stopped.
func (p *Program) localCommand(cmd *cobra.Command, run func(ctx context.Context, dir string, args []string) error) *cobra.Command {
	dir := &p.Config.DataDir
	cmd.Flags().StringVar(dir, "data-dir", *dir, "the control plane's data `directory`")
	if cmd.Args == nil {
		cmd.Args = arguments(0, 0)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if flag, value := cmd.Flag("data-dir"), os.Getenv(p.Variable("data-dir")); !flag.Changed && !cmdline.IsUnset(flag, value) {
			if err := flag.Value.Set(value); err != nil {
				return usagef("%s: %w", p.Variable("data-dir"), err)
			}
		}
		if *dir == "" {
			return usagef("--data-dir is required")
		}
		ctx, stop := cmdline.WithSignals(cmd.Context())
		defer stop()
		err := run(ctx, *dir, args)
		if errors.Is(err, store.ErrLocked) {
			return fmt.Errorf("stop the control plane first: %w", err)
		}
		return err
	}
	return cmd
}

// storeContents is the result of "member verify".
type storeContents struct {
	Member   string `json:"member"`
	Term     uint64 `json:"term"`
	Index    uint64 `json:"index"`
	Revision int64  `json:"revision"`
	Keys     int64  `json:"keys"`
}

func (p *Program) memberVerify() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Check the data of a stopped control plane",
		Long: `Check the data of a stopped control plane, and change nothing.
Of several survivors, recover the one with the highest term, and then the highest index.`,
		Example: p.example("$0 member verify --data-dir ./data"),
	}
	return p.localCommand(withOutput(cmd), func(ctx context.Context, dir string, _ []string) error {
		storeDir, keyFile, keys := filepath.Join(dir, "store"), filepath.Join(dir, "keys"), p.Config.Keys
		if entries, err := os.ReadDir(storeDir); len(entries) == 0 {
			return fmt.Errorf("%s holds no store: want the data directory of a control plane: %w", dir, cmp.Or(err, fs.ErrNotExist))
		}
		if _, err := os.Stat(keyFile); keys == nil && err == nil {
			keys = store.KeyFile(keyFile)
		}
		report, err := store.Verify(ctx, storeDir, store.FileOptions{Keys: keys})
		if err != nil {
			return err
		}
		c := report.Contents
		if c == nil {
			return cmp.Or(report.Err(), fmt.Errorf("cannot decrypt the store: put its key back into %s", keyFile))
		}
		found := storeContents{Member: cmp.Or(report.Name, store.FirstMember), Term: c.Term, Index: c.Index, Revision: c.Revision, Keys: c.Keys}
		return errors.Join(report.Err(), printResult(cmd, found, func(w io.Writer) {
			fmt.Fprintf(w, "Member:\t%s\nTerm:\t%d\nIndex:\t%d\nRevision:\t%d\nKeys:\t%d\n", found.Member, c.Term, c.Index, c.Revision, c.Keys)
		}))
	})
}

func (p *Program) memberRecover() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Make a stopped survivor a cluster of its own, after quorum is permanently lost",
		Long: `Make a stopped survivor a cluster of its own, after quorum is permanently lost. Stop all other control planes first.
Also run it on a copy of a data directory before you start that.`,
		Example: p.example("$0 member recover --data-dir ./data"),
	}
	return p.localCommand(withConfirmation(cmd), func(ctx context.Context, dir string, _ []string) error {
		if err := confirm(ctx, cmd, "All other members will be dropped, with any writes that "+dir+" lacks."); err != nil {
			return err
		}
		info, err := controlplane.Recover(ctx, dir, p.Config.Keys)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "recovered %d keys, up to revision %d; now start the server, and add the other members\n",
			info.Keys, info.Revision)
		return err
	})
}
