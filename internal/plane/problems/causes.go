package problems

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

// The causes. Their names are labels of a metric, so they never change.
const (
	NoQuorum               = "NoQuorum"
	ControllersUnreachable = "ControllersUnreachable"
	ListOutdated           = "ListOutdated"
	MemberUnhealthy        = "MemberUnhealthy"
	MemberBehind           = "MemberBehind"
	MemberWouldFound       = "MemberWouldFound"
	EvenVoters             = "EvenVoters"
	SecondCluster          = "SecondCluster"
	DiskLow                = "DiskLow"
	DiskFull               = "DiskFull"
	StorageFull            = "StorageFull"
	ComponentFailing       = "ComponentFailing"

	CertificateDue      = "CertificateDue"
	CertificateExpiring = "CertificateExpiring"
	CertificateFailing  = "CertificateFailing"
	CertificateInvalid  = "CertificateInvalid"
	CARotating          = "CARotating"

	NoBackups        = "NoBackups"
	NoBackupYet      = "NoBackupYet"
	BackupFailing    = "BackupFailing"
	RetentionFailing = "RetentionFailing"
	RestoreUnsafe    = "RestoreUnsafe"

	MachineNotReady  = "MachineNotReady"
	AgentUnhealthy   = "AgentUnhealthy"
	AgentNotWatching = "AgentNotWatching"
	AgentOutdated    = "AgentOutdated"
	AgentClosed      = "AgentClosed"
	AgentCordoned    = "AgentCordoned"
	NameDrained      = "NameDrained"
	EnrollmentHeld   = "EnrollmentHeld"

	GatewayLost     = "GatewayLost"
	GatewayExpiring = "GatewayExpiring"
	GatewayExpired  = "GatewayExpired"
	GatewayFailing  = "GatewayFailing"

	SetUnavailable  = "SetUnavailable"
	SetNotReady     = "SetNotReady"
	RequestsFailing = "RequestsFailing"
	UnitAvoided     = "UnitAvoided"
	CrashLoop       = "CrashLoop"
	StartFailing    = "StartFailing"
	ObjectUnhealthy = adminapi.ObjectUnhealthy
	DeletionStuck   = "DeletionStuck"

	DataStranded  = "DataStranded"
	DataDrained   = "DataDrained"
	DataDelayed   = "DataDelayed"
	DataUnowned   = "DataUnowned"
	DataUndecided = "DataUndecided"

	DataInReplicas = "DataInReplicas"

	AgentUnreported = "AgentUnreported"
	RunHeld         = "RunHeld"
	StartHeld       = "StartHeld"

	ReconcileFailing = "ReconcileFailing"
	ReconcileHung    = "ReconcileHung"
	InformerFailing  = "InformerFailing"

	SchedulingFailing = "SchedulingFailing"
)

// settleTime is the patience with a state that healthy objects pass through. With the Keeper's intervals, it stays within a minute.
const settleTime = 40 * time.Second

// stallTime is the patience with operations that may legitimately take minutes: a new node, a large image, the cleanup of cloud resources.
const stallTime = 5 * time.Minute

// cause holds the properties that the problems of one cause share. A judge may replace the remedy with a more specific one.
type cause struct {
	severity adminapi.Severity
	remedy   string
}

func failure(remedy string) cause { return cause{severity: adminapi.Failure, remedy: remedy} }
func warning(remedy string) cause { return cause{severity: adminapi.Warning, remedy: remedy} }
func notice(remedy string) cause  { return cause{severity: adminapi.Notice, remedy: remedy} }

var causes = map[string]cause{
	NoQuorum: failure(`start or reconnect the other members; if they are permanently lost, stop this one and run "member recover"`),
	ControllersUnreachable: failure(
		"wait a minute for another member to take over; if none does, check the members' logs and the network between them"),
	ListOutdated:     failure("check the CPU, the disk and the log output of the member that runs the controllers, or restart it"),
	MemberUnhealthy:  failure("check its log, disk and network"),
	MemberBehind:     warning("wait for it; if that lasts, check its disk and network"),
	MemberWouldFound: notice("add --join with another member's URL to the member's flags, and restart it"),
	EvenVoters:       notice(`add a member, with "token create member"`),
	SecondCluster: failure(`if this was a member and has lost its data, stop it, run "member remove" at another member unless ` +
		"the members have a secret, and join with a new --data-dir; after a restore, stop the former members"),
	DiskLow:          warning("free space on the disk of its data directory, or enlarge it"),
	DiskFull:         failure("free space on the disk of its data directory, or enlarge it"),
	StorageFull:      failure("delete objects, or give every control plane more memory or a larger --storage-quota"),
	ComponentFailing: failure("see the server's log, and remove the cause of the error; the component is retried"),

	CertificateDue:      warning(`replace it, or run "certificate rotate-ca trust" and the steps that follow`),
	CertificateExpiring: failure(`replace it, or run "certificate rotate-ca trust" and the steps that follow`),
	CertificateFailing:  warning("remove the cause of the error; the gateway tries again by itself"),
	CertificateInvalid:  failure(renewHTTPS),
	CARotating:          notice(`see "certificate rotate-ca status"`),

	NoBackups:        notice("start the server with --backup-dir or --backup-url"),
	NoBackupYet:      notice(`run "backup save"`),
	BackupFailing:    failure(`check the storage and the server's access to it, and run "backup save"`),
	RetentionFailing: failure("allow the server to delete backups, or raise --backup-keep"),
	RestoreUnsafe:    failure(`"backup list" shows each backup's cluster, and "backup save" takes a new one`),

	MachineNotReady: failure("check that the machine runs and can reach the API, or delete its object if it is permanently gone; " +
		"a deleted agent needs a token to join again"),
	AgentUnhealthy:   failure("free space on the disk of the agent's data directory, or repair that disk or the container runtime"),
	AgentNotWatching: failure("let the agent list and watch units: check authorizers, and proxies between it and the API"),
	AgentOutdated:    failure("upgrade the agent: drain or cordon its machine, and restart it with the binary of the members"),
	AgentClosed:      warning("read the logs of the failed units, repair the machine, and restart its agent"), // a tenant can cause it
	AgentCordoned:    warning(`run "uncordon NAME" if the machine is to take new work again`),
	NameDrained:      notice(`run "uncordon NAME" if the machine is to take work again`),
	EnrollmentHeld:   warning(`see "enrollment list", and approve or deny the enrollment`),

	GatewayLost:     failure("check that the gateway runs and can reach the API"),
	GatewayExpiring: warning("see the gateway's log, and remove what keeps it from renewing its certificate"),
	GatewayExpired:  failure(`restart the gateway with a token from "token create gateway"`),
	GatewayFailing:  warning("see the gateway's log and metrics; restore its permissions, repair its route, or raise its limits"),

	SetUnavailable:  failure(`run "explain" for the set, and "logs" for its units`),
	SetNotReady:     warning(`run "rollout status" for the set`),
	RequestsFailing: warning(`read "logs" of the set's units, and repair what they depend on; if a rollout has caused it, run "rollout undo"`),
	UnitAvoided:     warning(`read "logs" of the unit, and delete it: its set creates another`),
	CrashLoop:       warning(`read the output of the failed run with "logs --previous", and correct the spec or what it depends on`),
	StartFailing:    warning("correct the spec, or provide what the error names; the start is retried"),
	ObjectUnhealthy: warning(`run "explain" for the object, and correct what its condition names`),
	DeletionStuck: warning("start or repair the controller that is to remove the finalizer, " +
		"or do its cleanup yourself and remove the finalizer from the object"),

	DataStranded: failure(`start or uncordon the machine that has the data, or run "data give-up" to let the unit start empty, ` +
		"without its data on that machine"),
	DataDrained:   warning(`run "uncordon" for the drained machine`),
	DataDelayed:   warning(`run "explain" for the unit`), // giving up would abandon data that is intact
	DataUnowned:   warning(`see "data list"; "data adopt" what you need, and "data remove" the rest`),
	DataUndecided: failure(`run "data adopt ID" to give the unit that data, or "data give-up" to let it start empty`),

	DataInReplicas: warning(`create the set again with spec.ordered, and run "data adopt" for it`),

	AgentUnreported: warning("start the agent, or delete its object if it is permanently gone: " +
		"units then start without the data that only it has, and it needs a token to join again"),
	RunHeld:   warning(`apply the manifests that have changed since the backup, or go back with "rollout continue" or "data continue"`),
	StartHeld: warning(`do what the message says; if a wait lasts, run "explain" for the unit`),

	ReconcileFailing: warning("remove the cause of the error; a change of the object retries it at once"),
	ReconcileHung: warning("restore what the controller waits for, or restart the member that runs the controllers; " +
		"a Timeout in the controller's Config limits the wait"),
	InformerFailing: failure("remove the cause of the error, such as a missing CRD or a server that does not respond; " +
		"the informer retries"),

	SchedulingFailing: warning("remove the cause of the error, or repair the scheduler plugin; the scheduler retries"),
}

// Causes returns the names of all causes, sorted.
func Causes() []string { return slices.Sorted(maps.Keys(causes)) }

// SeverityOf returns the severity of a cause.
func SeverityOf(name string) adminapi.Severity { return causes[name].severity }

// finding is the result of a judge. Its Since is zero unless the judge knows it.
type finding struct {
	adminapi.Problem
	subject  string        // distinguishes the findings of one cause and object
	patience time.Duration // how long it must last to be a problem
	urgent   bool          // a refresh reports it without waiting for the patience
	progress string        // a change of it restarts the patience

	observed  bool // it depends on the time or on other objects, so its object is judged at each whole round
	redundant bool // it adds nothing while its object has the problem ReconcileFailing
}

// maxText bounds the texts that agents, tenants and errors contribute to.
const maxText = 600

func found(name string, object adminapi.ProblemObject, message string) finding {
	c := causes[name]
	problem := adminapi.Problem{Cause: name, Severity: c.severity, Object: object, Message: shorten(message), Remedy: c.remedy}
	return finding{Problem: problem}
}

// listed sets how a summary lists the finding.
func (f finding) listed(heading, entry string) finding {
	f.Heading, f.Entry = heading, shorten(entry)
	return f
}

func (f finding) about(subject string) finding {
	f.subject = subject
	return f
}

func (f finding) after(patience time.Duration) finding {
	f.patience = patience
	return f
}

func shorten(text string) string {
	if len(text) <= maxText {
		return text
	}
	return strings.ToValidUTF8(text[:maxText], "") + "..."
}

// ObjectOf returns the reference to an object.
func ObjectOf(k *kind.Kind, namespace, name string) adminapi.ProblemObject {
	return adminapi.ProblemObject{Resource: k.String(), Kind: k.Name, Namespace: namespace, Name: name}
}

func refer(k *kind.Kind, obj kind.Instance) adminapi.ProblemObject {
	return ObjectOf(k, obj.GetNamespace(), obj.GetName())
}

// describe returns a text such as "job default/build", as the command line names objects.
func describe(o adminapi.ProblemObject) string {
	o.Kind = strings.ToLower(o.Kind)
	return o.String()
}

func timestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
