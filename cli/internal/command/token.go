package command

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/cli/internal/cmdline"
	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

const (
	bootstrapSecretPrefix = "bootstrap-token-"
	bootstrapIDLength     = 6
)

func (p *Program) tokenCommand() *cobra.Command {
	cmd := group("token", "Create, list and revoke the tokens with which machines join, or create one for the dashboard",
		p.tokenCreate(), p.tokenList(), p.tokenRevoke())
	cmdline.LaterCommands(cmd, p.tokenSecret(), p.tokenCredential())
	return cmd
}

// joiners returns the kinds of machines that can join, as "token create" names them.
func (p *Program) joiners() (names []string) {
	if len(p.allAgents()) == 1 {
		names = append(names, "agent")
	} else {
		for _, k := range p.agentKinds() {
			names = append(names, singular(k))
		}
	}
	if p.Pods {
		names = append(names, "node")
	}
	names = append(names, "member")
	if p.admitsGateways() {
		names = append(names, "gateway")
	}
	return names
}

// admitsGateways reports whether the word gateway refers to a gateway. In an application that has agents of that name, it still refers to
// those.
func (p *Program) admitsGateways() bool {
	_, err := findKind(p.agentKinds(), "gateway")
	return len(p.agentKinds()) > 0 && err != nil
}

// joinResource returns the resource of the nodes, agents or gateways that a word names.
func (p *Program) joinResource(word string) (string, error) {
	agents := p.agentKinds()
	switch {
	case word == "node" && p.Pods:
		return "nodes", nil
	case word == gatewayapi.Resource, word == "gateway" && p.admitsGateways():
		return gatewayapi.Resource, nil
	case word == "agent" && len(agents) == 1:
		return agents[0].String(), nil
	case word == "agent" && p.Agent != nil && p.Agent.Kind != nil:
		return p.Agent.Kind.String(), nil
	}
	k, err := findKind(agents, word)
	if err != nil {
		return "", usagef("%q cannot join: want %s", word, strings.Join(p.joiners(), " or "))
	}
	return k.String(), nil
}

func (p *Program) tokenCreate() *cobra.Command {
	purposes := p.joiners()
	if p.isDashboard(forDashboard) {
		purposes = append(purposes, forDashboard)
	}
	cmd := &cobra.Command{
		Use:   "create " + strings.Join(purposes, "|"),
		Short: "Create a token, and print the flags to join with",
		Long: `Create a token, and print the flags to join with. Unless it is limited, any number of machines can use it until it expires.
A member is a further control plane, so its token gives access to everything.

A token for the dashboard lets you log in there as the user of your kubeconfig, and needs no permission. The API does not accept it.
It is not listed, and is revoked with the kubeconfig.`,
		Example: p.example("$0 token create "+p.joiners()[0]+" --ttl 10m", "$0 token create member -o json",
			"$0 token create dashboard --ttl 12h"),
		Args: arguments(1, 1), ValidArgs: purposes,
	}
	ttl := cmd.Flags().Duration("ttl", time.Hour, "how long the token is valid")
	var limits agentapi.TokenLimits
	if len(p.allAgents()) > 0 {
		cmdline.LaterFlags(cmd, func(f *pflag.FlagSet) {
			f.StringVar(&limits.Name, "name", "", "the only `name` under which an agent can join")
			f.IntVar(&limits.Uses, "uses", 0, "how many agents can join; 0 means any `number`")
			f.StringToStringVar(&limits.Labels, "labels", nil, reservedLabelsUsage)
		})
	}
	return p.quick(withOutput(cmd), func(ctx context.Context, r *remote, args []string) error {
		if *ttl < time.Second {
			return usagef("--ttl %s: want at least a second", *ttl)
		}
		resource, err := p.joinResource(args[0])
		forOthers := args[0] == "member" || p.isDashboard(args[0])
		forAgents := !forOthers && resource != "nodes" && resource != gatewayapi.Resource
		if !limits.IsZero() && !forAgents {
			return usagef("--name, --uses and --labels apply only to a token for agents")
		}
		if p.isDashboard(args[0]) {
			return r.createDashboardToken(ctx, *ttl)
		}
		validity := adminapi.TokenRequest{TTL: metav1.Duration{Duration: *ttl}}
		path, request := adminapi.MemberTokensPath, any(validity)
		if args[0] != "member" {
			if err != nil {
				return err
			}
			if err := limits.Validate(resource); err != nil {
				return usagef("%v", err)
			}
			path, request = adminapi.JoinTokensPath, adminapi.JoinTokenRequest{TokenRequest: validity, Resource: resource, Limits: limits}
		}
		var token adminapi.Token
		if err := r.call(ctx, http.MethodPost, path, request, &token); err != nil {
			if resource == gatewayapi.Resource && apierrors.IsBadRequest(err) {
				return fmt.Errorf("gateways can join only members of this release that have agents: %w", err)
			}
			return err
		}
		if args[0] != "member" {
			token.Servers = r.joinServers(token.Servers)
		}
		return printResult(cmd, token, func(w io.Writer) { fmt.Fprintln(w, joinFlagsLine(token.Servers, token.CAHash, token.Token)) })
	})
}

// listedToken is a row of "token list".
type listedToken struct {
	adminapi.Token
	For string `json:"for"`
	agentapi.TokenLimits
	Used int `json:"used,omitempty"` // counted only if Uses is set
}

// limits describes a token's limits for a table.
func (t *listedToken) limits() string {
	var parts []string
	if t.Name != "" {
		parts = append(parts, "name "+t.Name)
	}
	if t.Uses > 0 {
		parts = append(parts, fmt.Sprintf("%d of %d used", t.Used, t.Uses))
	}
	if len(t.Labels) > 0 {
		parts = append(parts, "confers "+labels.Set(t.Labels).String())
	}
	return cmp.Or(strings.Join(parts, "; "), "-")
}

func (p *Program) tokenList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the valid tokens, without their secrets", Example: p.example("$0 token list")}
	return p.quick(withOutput(cmd), func(ctx context.Context, r *remote, _ []string) error {
		tokens, err := r.bootstrapTokens(ctx)
		if err != nil {
			return err
		}
		var members adminapi.List[adminapi.Token]
		if err := r.call(ctx, http.MethodGet, adminapi.MemberTokensPath, nil, &members); apierrors.IsForbidden(err) {
			r.note("member tokens are left out: %v", err)
		} else if err != nil {
			return err
		}
		for _, t := range members.Items {
			tokens = append(tokens, listedToken{Token: t, For: "member"})
		}
		return printResult(cmd, adminapi.List[listedToken]{Items: tokens}, func(w io.Writer) {
			fmt.Fprintln(w, "ID\tFOR\tEXPIRES\tLIMITS")
			for _, t := range tokens {
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", t.ID, t.For, relative(t.Expires), t.limits())
			}
		})
	})
}

// bootstrapTokens returns the valid tokens of agents, nodes and gateways.
func (r *remote) bootstrapTokens(ctx context.Context) ([]listedToken, error) {
	ofType := client.Fields(fields.OneTermEqualSelector("type", string(corev1.SecretTypeBootstrapToken)))
	secrets, err := client.For(r.client, kind.Secret).List(ctx, client.InNamespace(metav1.NamespaceSystem), ofType)
	if client.IgnoreNotFound(err) != nil { // a control plane without agents or nodes serves no Secrets
		return nil, err
	}
	tokens := []listedToken{}
	for _, s := range secrets.Items {
		t := listedToken{For: "node"}
		t.ID = strings.TrimPrefix(s.Name, bootstrapSecretPrefix)
		if text := string(s.Data["expiration"]); text != "" {
			if t.Expires, err = time.Parse(time.RFC3339, text); err != nil || t.Expires.Before(time.Now()) {
				continue
			}
		}
		if string(s.Data["auth-extra-groups"]) == gatewayapi.TokenGroup {
			t.For = "gateway"
		}
		if resource, ok := strings.CutPrefix(string(s.Data["auth-extra-groups"]), agentapi.TokenGroupPrefix); ok {
			t.For = strings.ReplaceAll(strings.TrimSuffix(resource, agentapi.LimitedSuffix), ":", ".")
			t.TokenLimits, _ = agentapi.LimitsOf(s.Data) // it may have none
			t.Used = agentapi.TokenUses(s.Data[agentapi.UsedKey]).Count()
		}
		tokens = append(tokens, t)
	}
	return tokens, nil
}

func (p *Program) tokenRevoke() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "revoke ID",
		Short:   "Revoke a token; machines that have joined with it are not affected",
		Example: p.example(`# The ID is from "token list".`, "$0 token revoke 7fzq2k", "", "$0 token revoke --all-members"),
		Args:    arguments(0, 1),
	}
	all := cmd.Flags().Bool("all-members", false, "revoke every member token")
	return p.quick(cmd, func(ctx context.Context, r *remote, args []string) (err error) {
		if *all == (len(args) == 1) || slices.Contains(args, "") {
			return usagef(`want either an ID from "token list" or --all-members`)
		}
		if *all {
			if err := r.call(ctx, http.MethodDelete, adminapi.MemberTokensPath, nil, nil); err != nil {
				return err
			}
			return r.done("revoked all member tokens")
		}
		if clustersecret.Appears(args[0]) {
			return usagef("a secret and its credential cannot be revoked: restart the servers with another secret")
		}
		id := tokenID(args[0])
		if len(id) == bootstrapIDLength {
			err = client.For(r.client, kind.Secret).Delete(ctx, metav1.NamespaceSystem, bootstrapSecretPrefix+id)
		} else {
			err = r.call(ctx, http.MethodDelete, adminapi.MemberTokensPath+"/"+url.PathEscape(id), nil, nil)
		}
		if apierrors.IsNotFound(err) {
			return fmt.Errorf(`no token has the ID %q: see "token list"`, id)
		}
		if err != nil {
			return err
		}
		return r.done("revoked the token %s", id)
	})
}

// tokenID returns the ID of a full token, so that its secret appears in no URL or log. It returns an ID unchanged.
func tokenID(text string) string {
	id, _, whole := strings.Cut(text, ".")
	if whole && id == "member" && len(text) > len("abcdef.0123456789abcdef") {
		return fmt.Sprintf("%.8x", sha256.Sum256([]byte(text)))
	}
	return id
}

// relative describes a time for a table.
func relative(t time.Time) string {
	switch until := time.Until(t); {
	case t.IsZero():
		return "never"
	case until > 0:
		return "in " + duration.HumanDuration(until)
	default:
		return duration.HumanDuration(-until) + " ago"
	}
}
