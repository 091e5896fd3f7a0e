package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/problems"
)

func (p *Program) kubeconfigCommand() *cobra.Command {
	return group("kubeconfig", "Create and revoke users' kubeconfigs", p.kubeconfigCreate(), p.revokeCommand("kubeconfig"))
}

func (p *Program) certificateCommand() *cobra.Command {
	return group("certificate", "List and revoke certificates, and rotate the CA and the encryption keys",
		p.certificateList(), p.revokeCommand("certificate"), p.rotateCA(), p.rotateKey())
}

func (p *Program) kubeconfigCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create USER",
		Short: "Create a kubeconfig with a new client certificate",
		Long:  "Create a kubeconfig with a new client certificate. The user has the permissions that RBAC grants to its name and groups.",
		Example: p.example("$0 kubeconfig create alice --group developers --ttl 720h --file alice.kubeconfig",
			"", "# Another administrator.", "$0 kubeconfig create bob --group system:masters --file bob.kubeconfig"),
		Args: arguments(1, 1),
	}
	var request adminapi.KubeconfigRequest
	f := cmd.Flags()
	f.StringSliceVar(&request.Groups, "group", nil, "the user's `groups`")
	f.DurationVar(&request.TTL.Duration, "ttl", 0, "how long the certificate is valid; 0 means the server's --certificate-lifetime")
	file := f.String("file", "", "`file` to create with mode 0600, or this user's kubeconfig to renew, instead of standard output")
	var namespace string
	cmdline.LaterFlags(cmd, func(f *pflag.FlagSet) {
		f.StringVarP(&namespace, "namespace", "n", "", "default `namespace` of the user's commands")
	})
	return p.quick(cmd, func(ctx context.Context, r *remote, args []string) error {
		if namespace != "" && len(validation.IsDNS1123Label(namespace)) > 0 {
			return usagef("--namespace %q: want the name of a namespace, such as team-a", namespace)
		}
		request.User = args[0]
		var issued adminapi.Credentials
		if err := r.call(ctx, http.MethodPost, adminapi.KubeconfigPath, request, &issued); err != nil {
			return err
		}
		kubeconfig := https.Kubeconfig{
			Server: r.config.Server, ServerName: r.config.ServerName, Servers: r.otherMembers(issued.Servers), Namespace: namespace,
			CAData: []byte(issued.CA), CertData: []byte(issued.Certificate), KeyData: []byte(issued.Key),
		}
		if *file != "" {
			return kubeconfig.Write(*file)
		}
		data, err := kubeconfig.Encode()
		if err == nil {
			_, err = cmd.OutOrStdout().Write(data)
		}
		return err
	})
}

func (p *Program) revokeCommand(parent string) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke USER",
		Short: "Revoke every certificate that a user, agent or node has now",
		Long: `Revoke every certificate that a user, agent or node has now. Later ones work, and tokens are not affected.
The server's own kubeconfig is for keelson-admin. A node is system:node:NAME, and an agent is system:agent:RESOURCE:NAME.
A gateway that has joined is system:gateway:NAME.`,
		Example: p.example("$0 " + parent + " revoke alice"),
		Args:    arguments(1, 1),
	}
	force := cmd.Flags().Bool("force", false, "revoke a user of whom the cluster has no record, such as one whose certificate you signed")
	return p.quick(cmd, func(ctx context.Context, r *remote, args []string) error {
		revocation := adminapi.Revocation{User: args[0], Force: *force}
		if err := r.call(ctx, http.MethodPost, adminapi.RevokePath, revocation, new(metav1.Status)); err != nil {
			return err
		}
		r.note("restoring an earlier backup undoes this, so take a backup now unless the server has scheduled ones")
		return r.done("revoked the certificates of %s", args[0])
	})
}

func (p *Program) certificateList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the control plane's own certificates", Example: p.example("$0 certificate list")}
	return p.quick(withOutput(cmd), func(ctx context.Context, r *remote, _ []string) error {
		var status adminapi.Status
		if err := r.call(ctx, http.MethodGet, adminapi.StatusPath, nil, &status); err != nil {
			return err
		}
		return printResult(cmd, adminapi.List[adminapi.Certificate]{Items: status.Certificates}, func(w io.Writer) {
			fmt.Fprintln(w, "NAME\tEXPIRES\tNOT AFTER")
			for _, c := range status.Certificates {
				fmt.Fprintf(w, "%s\t%s\t%s\n", c.Name, relative(c.Expires), c.Expires.Format(time.RFC3339))
			}
		})
	})
}

// caAdvice describes what follows the step that a rotation has reached.
func (p *Program) rotateCA() *cobra.Command {
	steps := []string{"trust", "issue", "retire", "cancel", "status"}
	cmd := &cobra.Command{
		Use:   "rotate-ca " + strings.Join(steps, "|"),
		Short: "Replace the cluster's CA without downtime, in three steps",
		Long: `Replace the cluster's CA without downtime, in three steps:

  trust    trusts a second CA; cancel undoes it
  issue    makes that CA issue all certificates; nodes, agents and gateways replace theirs
  retire   deletes the old CA, whose kubeconfigs stop working, and revokes all member tokens`,
		Example: p.example("$0 certificate rotate-ca trust", "$0 certificate rotate-ca issue", "$0 certificate rotate-ca retire"),
		Args:    arguments(1, 1), ValidArgs: steps,
	}
	var step controlplane.CARotation
	f := cmd.Flags()
	certificate := f.String("ca-cert", "", "with trust, the PEM `file` of your own CA, instead of a generated one")
	key := f.String("ca-key", "", "PEM `file` of that CA's key")
	cmdline.Needs(f, "ca-cert", "ca-key")
	cmdline.Needs(f, "ca-key", "ca-cert")
	f.BoolVar(&step.Force, "force", false, "with retire, lock out the nodes, agents and gateways that still use the old CA")
	return p.quick(withOutput(withConfirmation(cmd)), func(ctx context.Context, r *remote, args []string) error {
		switch step.Step = args[0]; {
		case !slices.Contains(steps, step.Step):
			return usagef("unknown step %q: want %s", step.Step, strings.Join(steps, ", "))
		case step.Force && step.Step != "retire", *certificate != "" && step.Step != "trust":
			return usagef("--force is for the step retire, and --ca-cert is for trust")
		case *certificate != "":
			certPEM, certErr := os.ReadFile(*certificate)
			keyPEM, keyErr := os.ReadFile(*key)
			if err := errors.Join(certErr, keyErr); err != nil {
				return err
			}
			step.Certificate, step.Key = string(certPEM), string(keyPEM)
		}
		return r.takeCAStep(ctx, step)
	})
}

func (r *remote) takeCAStep(ctx context.Context, step controlplane.CARotation) error {
	method, request := http.MethodPost, any(step)
	switch step.Step {
	case "status":
		method, request = http.MethodGet, nil
	case "retire":
		if err := r.confirm(ctx, "The old CA will be deleted, and its kubeconfigs will stop working."); err != nil {
			return err
		}
	}
	var status controlplane.CAStatus
	if err := r.call(ctx, method, adminapi.CAPath, request, &status); err != nil {
		return err
	}
	return printResult(r.cmd, status, func(w io.Writer) {
		fmt.Fprintf(w, "CA:\t%s\n", status.Hash)
		if status.Step == "" {
			fmt.Fprintln(w, "Rotation:\tnone in progress")
			return
		}
		fmt.Fprintf(w, "Also trusted:\t%s\nLast step:\t%s\nNext:\t%s\n", status.Other, status.Step, problems.NextRotationStep(status.Step))
		if len(status.Waiting) > 0 {
			fmt.Fprintf(w, "Still on the old CA:\t%s\n", strings.Join(status.Waiting, ", "))
		}
	})
}

func (p *Program) rotateKey() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rotate-key",
		Short: "Re-encrypt every member's data with a new key",
		Long: `Re-encrypt every member's data with a new key, and delete the old ones. A member that is off does so when it is back.
If the application supplies the keys, members change to its current one. Backups use a passphrase instead, and are not affected.`,
		Example: p.example("$0 certificate rotate-key"),
	}
	return p.remoteCommand(withOutput(withTimeout(cmd, 10*time.Minute)), func(ctx context.Context, r *remote, _ []string) error {
		if err := r.call(ctx, http.MethodPost, adminapi.KeyRotationPath, nil, nil); err != nil {
			return err
		}
		var rotation adminapi.KeyRotation
		err := r.await(ctx, func() (string, error) {
			rotation = adminapi.KeyRotation{}
			err := r.call(ctx, http.MethodGet, adminapi.KeyRotationPath, nil, &rotation)
			var pending []string
			for _, m := range rotation.Members {
				if m.Error != "" {
					err = errors.Join(err, fmt.Errorf("%s: %s; fix that, and repeat the command", m.Name, m.Error))
				} else if !m.Done {
					pending = append(pending, m.Name)
				}
			}
			return strings.Join(pending, ", "), err
		})
		if err != nil {
			return err
		}
		return printResult(cmd, rotation, func(w io.Writer) {
			for _, m := range rotation.Members {
				fmt.Fprintf(w, "%s now uses only the key %s\n", m.Name, m.Key)
			}
		})
	})
}
