package wording

import "strings"

// longestCommand is the most words that a key of commands has.
const longestCommand = 4

// commands has a noun for each command that advice names. "The method" is one of controlplane.ControlPlane and keelson.Cluster.
var commands = map[string]string{
	"backup list": "controlplane.ListBackups",
	"backup save": "the method SaveBackup",

	"certificate revoke":           "the method Revoke",
	"certificate rotate-ca":        "the method RotateCA",
	"certificate rotate-ca status": "the method CAStatus",
	"kubeconfig create":            "the method KubeconfigFor",

	"member recover": "controlplane.Recover",
	"member remove":  "the method RemoveMember",

	"enrollment list":           "the method HeldEnrollments",
	"token create agent":        "the method AgentToken",
	"token create agent --name": "the method LimitedAgentToken",
	"token create gateway":      "the method GatewayToken",
	"token create member":       "the method MemberToken",

	"delete":          "client.Typed.Delete",
	"explain":         "the method ExplainObject",
	"logs":            "the subresource log",
	"logs --previous": "the subresource log and previous=true",
	"uncordon":        "a patch that removes the labels agent.keelson.dev/cordon and agent.keelson.dev/evacuate",

	"rollout continue": "the set's annotation agent.keelson.dev/continue-revision, or after a restore agent.keelson.dev/continued-at",
	"rollout pause":    "SetSpec.Paused = true",
	"rollout resume":   "SetSpec.Paused = false",
	"rollout status":   "SetStatus.Conditions",
	"rollout undo":     "an update to the earlier SetSpec.Template",

	"data adopt":        "Agents.AdoptData",
	"data continue":     "the unit's annotation agent.keelson.dev/continued-at",
	"data export":       "Agents.ExportData",
	"data give-up":      "agent.GiveUpData",
	"data import":       "Agents.ImportData",
	"data move":         "Agents.MoveData",
	"drain --move-data": "Agents.DrainData",

	// These have no equivalent in Go, so the advice says where they are.
	"data list":    "package cli's data list",
	"data recover": "package cli's data recover",
	"data remove":  "package cli's data remove",
}

// arguments rewrites the rest of a command line, which has a space at each end.
var arguments = strings.NewReplacer(
	" -n ", ", namespace ",
	" --agent ", ", Agent ",
	" --to ", ", To ",
	" --to-revision ", ", revision ",
	" NAME ", " ",
	" ID ", " ",
)

// phrases rewrites the advice that names a flag, or both a command and its equivalent. It is applied before commands.
var phrases = strings.NewReplacer(
	"add --join with another member's URL to the member's flags", "add another member's URL to the member's Config.Join.Servers",
	"a new --data-dir", "a new Config.DataDir",
	"a larger --storage-quota", "a larger Config.StorageQuota",
	"with a longer --timeout", "in a few seconds",

	"start the server with --backup-dir or --backup-url", "set Dir or Storage in Config.Backups",
	"raise --backup-keep", "raise Config.Backups.Keep",
	"Unencrypted (--backup-unencrypted)", "Unencrypted",
	"FirstStart (--first-start)", "FirstStart",
	"IgnoreNewerBackups (--ignore-newer-backups)", "IgnoreNewerBackups",
	`delete them with "backup delete"`, "delete them",
	"use 'backup restore' or 'backup verify' with no passphrase in the flags or the environment",
	"call controlplane.Restore or controlplane.VerifyBackup without BackupOptions.Passphrase",
	"with its passphrase, and without --restore", "with its passphrase",

	"Force (--force)", "Force",
	"use --force or ForceRevoke", "use ForceRevoke",
	` or the --ca-hash that "token create" prints`, "",
	`" or LimitedAgentToken`, `"`,
	`AgentToken or "token create agent"`, "AgentToken",
	`GatewayToken or "token create gateway"`, "GatewayToken",
	`JoinToken or "token create node"`, "JoinToken",
	`MemberToken or "token create member"`, "MemberToken",

	"stop it meanwhile with --stop", "stop it meanwhile with DataExport.Stop",
	"name the new owner with --to", "name the new owner with DataAdoption.To",
	"name another with --to", "name another with DataAdoption.To",
	"name that with --agent", "name that with DataAdoption.Agent",
	"that has a copy with --agent", "that has a copy with DataAdoption.Agent",
)
