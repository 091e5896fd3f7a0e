package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/releases/testdata/app/api"
)

// rewriteCommand is a client with Go types, which drop the fields that their release lacks.
func rewriteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rewrite task|taskset NAME",
		Short: "Read an object and write it back, and then its status",
		Args:  cobra.ExactArgs(2),
	}
	f := cmd.Flags()
	kubeconfig := f.String("kubeconfig", "", "the caller's kubeconfig")
	namespace := f.String("namespace", "default", "the object's namespace")
	note := f.String("note", "", "the value for the label note, and for status.note of a task")
	version := f.String("version", "", "the version for a set's template; empty keeps it")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		c, err := https.FromKubeconfig(*kubeconfig)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, c.Close()) }()
		switch args[0] {
		case "task":
			return rewrite(cmd.Context(), c, api.Tasks, *namespace, args[1], *note, func(task *api.Task) { task.Status.Note = *note })
		case "taskset":
			return rewrite(cmd.Context(), c, api.TaskSets, *namespace, args[1], *note, func(set *api.TaskSet) {
				if *version != "" {
					set.Spec.Template.Spec.Version = *version
				}
			})
		}
		return fmt.Errorf("unknown kind %q: want task or taskset", args[0])
	}
	return cmd
}

// rewrite uses Update, because Mutate would skip a write that changes nothing in the Go value.
func rewrite[T kind.Instance](ctx context.Context, c client.Client, k kind.Type[T], namespace, name, note string, change func(T)) error {
	objects := client.For(c, k)
	for _, write := range []func(context.Context, T, ...client.Option) (T, error){objects.Update, objects.UpdateStatus} {
		read, err := objects.Get(ctx, namespace, name)
		if err != nil {
			return err
		}
		obj := k.Copy(read)
		obj.SetLabels(labels.Merge(obj.GetLabels(), labels.Set{"note": note}))
		change(obj)
		if _, err := write(ctx, obj); err != nil {
			return err
		}
	}
	return nil
}
