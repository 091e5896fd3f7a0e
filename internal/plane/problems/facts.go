package problems

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// ElectionTime is longer than the members need to replace a leader that has frozen.
const ElectionTime = 6 * time.Second

// restartTime is the patience with a voter. One failed probe may be of a member that restarts or is being removed; this takes two.
const restartTime = 15 * time.Second

// MemberResource is the resource in the problems of members.
const MemberResource = "members.keelson.dev"

// lowDisk is several times the free space at which a store rejects writes by default. Both thresholds grow with the size of the store.
const lowDisk = 256 << 20

// Facts holds the state that is judged in addition to objects.
type Facts struct {
	Members    []adminapi.Member
	Reports    []Report // of the members that have responded
	CARotation string
	Gateways   []adminapi.Gateway

	Founders, UnreportedAgents, HeldRuns []string // as in adminapi.Status

	Enrollments []agent.HeldEnrollment
	Troubles    []controller.Trouble
	Leader      string                                 // the member that has those; empty for a single control plane
	Requests    map[adminapi.ProblemObject]SetRequests // by set

	FailingGateways map[string]evidence.Counts // by user
	HTTPS           []gatewayapi.CertificateTrouble
	Scheduling      []SchedulingFailure
}

// Report holds the state that only a member itself knows. Members of different releases exchange it.
type Report struct {
	Member       string                 `json:"member"`
	Health       []string               `json:"health,omitempty"` // lines of ControlPlane.Health
	Certificates []adminapi.Certificate `json:"certificates,omitempty"`
	Backups      *adminapi.Backups      `json:"backups,omitempty"`  // nil if it schedules none
	DiskFree     int64                  `json:"diskFree,omitempty"` // 0 if it is unknown
	StoreBytes   int64                  `json:"storeBytes,omitempty"`
	Outages      []Outage               `json:"outages,omitempty"` // that have ended recently
}

// Outage is a time during which a member had no quorum.
type Outage struct {
	Since time.Time `json:"since"`
	Ended time.Time `json:"ended"`
}

// FactsOf returns the facts in the status of a member of any release.
func FactsOf(s *adminapi.Status) Facts {
	f := Facts{
		Members: s.Members, CARotation: s.CARotation, Founders: s.Founders, UnreportedAgents: s.UnreportedAgents, HeldRuns: s.HeldRuns,
		Gateways: s.Gateways,
	}
	if s.Storage != nil { // otherwise it has only listed the members
		f.Reports = []Report{{Member: s.Member, Health: s.Problems, Certificates: s.Certificates, Backups: s.Backups}}
	}
	return f
}

// HasQuorum reports whether the probes of members have found a quorum. They show its loss before the member itself notices.
func HasQuorum(members []adminapi.Member) bool {
	return !slices.ContainsFunc(members, func(m adminapi.Member) bool { return strings.Contains(m.Problem, "no quorum") })
}

func memberObject(name string) adminapi.ProblemObject {
	return adminapi.ProblemObject{Resource: MemberResource, Kind: "Member", Name: name}
}

// cluster is the object of the problems that have none.
var cluster adminapi.ProblemObject

func judgeFacts(f *Facts, now time.Time) []finding {
	all := slices.Concat(judgeMembers(f), judgeBackups(f.Reports, now), judgeRestore(f), judgeTroubles(f.Troubles, f.Leader))
	all = append(all, judgeGateways(f.Gateways)...)
	for _, r := range f.Reports {
		all = append(all, judgeReport(&r, f.Members)...)
	}
	if f.CARotation != "" {
		rotating := found(CARotating, cluster, "a rotation of the CA is in progress")
		if next := NextRotationStep(f.CARotation); next != "" {
			rotating.Remedy = next
		}
		all = append(all, rotating)
	}
	for _, e := range f.Enrollments {
		held := found(EnrollmentHeld, cluster, fmt.Sprintf("the enrollment of %s is held: %s", e.Name, e.Reason))
		held.Since = e.Since
		all = append(all, held.about(e.ID).listed("enrollments that are held", e.Name))
	}
	for set, trouble := range f.Requests {
		all = append(all, judgeRequests(set, trouble)...)
	}
	for user, recent := range f.FailingGateways {
		all = append(all, judgeOwnFailures(user, recent))
	}
	for _, trouble := range f.HTTPS {
		all = append(all, judgeHTTPS(trouble))
	}
	for _, failure := range f.Scheduling {
		all = append(all, schedulingFailing(failure))
	}
	return all
}

// NextRotationStep returns what to do after a step in rotating the CA, or "".
func NextRotationStep(step string) string {
	switch step {
	case "trust":
		return `restart programs that read the CA only once, then run "certificate rotate-ca issue"`
	case "issue":
		return `replace all kubeconfigs with "kubeconfig create", then run "certificate rotate-ca retire"`
	}
	return ""
}

func judgeMembers(f *Facts) (all []finding) {
	voters, hasQuorum := 0, HasQuorum(f.Members)
	for _, m := range f.Members {
		if m.Voter {
			voters++
		}
		switch object := memberObject(m.Name); {
		case m.Healthy || !hasQuorum: // it may be the judging member that is cut off
		case strings.Contains(m.Problem, "catching up"): // as a busy follower is for a moment
			all = append(all, found(MemberBehind, object, m.Problem).listed(describe(object), m.Problem).after(settleTime))
		default:
			unhealthy := found(MemberUnhealthy, object, m.Problem).listed(describe(object), m.Problem).after(restartTime)
			unhealthy.urgent = m.Voter // a script must not stop the next member while this one is down
			if !m.Voter {
				unhealthy.patience = settleTime // a member that joins is listed before it runs
			}
			unhealthy.Remedy += `; if it is permanently lost, run "member remove ` + m.Name + `", ` +
				"unless it has the cluster's secret and will return at its address with an empty data directory"
			all = append(all, unhealthy)
		}
	}
	for _, name := range f.Founders {
		founder := found(MemberWouldFound, memberObject(name), "it would found a second cluster if it lost its data directory")
		all = append(all, founder.listed("members that would found a second cluster if they lost their data directory", name))
	}
	if voters > 0 && voters%2 == 0 {
		all = append(all, found(EvenVoters, cluster, fmt.Sprintf("%d voters tolerate no more failures than %d", voters, voters-1)))
	}
	return all
}

func judgeReport(r *Report, members []adminapi.Member) (all []finding) {
	member := memberObject(r.Member)
	for _, line := range r.Health {
		f, counts := judgeHealth(member, line, members)
		at := slices.IndexFunc(all, func(other finding) bool { return other.key() == f.key() })
		if counts && at >= 0 { // a component can have several errors
			all[at].Message = shorten(all[at].Message + "; " + f.Message)
		} else if counts {
			all = append(all, f)
		}
	}
	for _, c := range r.Certificates {
		if !c.Due {
			continue
		}
		object := cluster
		if c.Name == "member" { // the only one that members do not share
			object = member
		}
		message := fmt.Sprintf("the certificate %s expires at %s", c.Name, timestamp(c.Expires))
		all = append(all, found(CertificateDue, object, message).about(c.Name))
	}
	isFull := slices.ContainsFunc(all, func(f finding) bool { return f.Cause == DiskFull })
	if !isFull && r.DiskFree > 0 && r.DiskFree < max(lowDisk, 4*r.StoreBytes) {
		all = append(all, found(DiskLow, member, fmt.Sprintf("its disk has only %d MiB free", r.DiskFree>>20)))
	}
	return all
}

// judgeHealth judges a line of ControlPlane.Health, which is all that a member of an earlier release reports. It returns false if the
// probes of the members report the same problem.
func judgeHealth(member adminapi.ProblemObject, line string, members []adminapi.Member) (finding, bool) {
	component, detail, _ := strings.Cut(line, ": ")
	switch component {
	case "store":
		if strings.HasPrefix(detail, "no leader") {
			return finding{}, false
		}
	case "storage quota":
		usage, _, _ := strings.Cut(line, ": delete objects")
		return found(StorageFull, cluster, usage), true
	case "certificate expiry":
		return found(CertificateExpiring, cluster, line).about(detail), true
	case adminapi.BackupProblem:
		return found(BackupFailing, cluster, line), true
	case adminapi.RetentionProblem:
		return found(RetentionFailing, cluster, line), true
	case adminapi.RestoreProblem:
		return found(RestoreUnsafe, cluster, line), true
	case adminapi.MisdialProblem:
		return found(SecondCluster, member, line), true
	}
	name, ofStore := strings.CutPrefix(component, "store ")
	at := slices.IndexFunc(members, func(m adminapi.Member) bool { return m.Name == name })
	if ofStore && at >= 0 { // a single control plane is named by its directory
		member = memberObject(name)
	}
	switch {
	case strings.HasPrefix(line, "store ") && strings.HasSuffix(line, ": disk nearly full"):
		return found(DiskFull, member, "its disk is nearly full, so writes fail"), true
	case strings.HasPrefix(line, "store ") && strings.HasSuffix(line, ": quota exceeded"):
		full := found(StorageFull, member, "its store has exceeded its quota, so writes fail")
		full.Remedy = "delete objects, or raise QuotaBytes in the configuration of every member's store"
		return full, true
	case ofStore && at >= 0:
		return found(MemberUnhealthy, member, detail).after(restartTime), members[at].Healthy
	}
	return found(ComponentFailing, member, line).about(component), true
}

// judgeBackups takes the newest backup that any member knows of. One that cannot write its own reports that in its Health.
func judgeBackups(reports []Report, now time.Time) []finding {
	var newest *adminapi.Backups
	for _, r := range reports {
		switch b := r.Backups; {
		case b == nil:
		case b.Error != "":
			return []finding{found(BackupFailing, cluster, "cannot list the backups: "+b.Error).about("list")}
		case newest == nil || b.Last.After(newest.Last):
			newest = b
		}
	}
	switch {
	case len(reports) == 0:
	case newest == nil:
		return []finding{found(NoBackups, cluster, "no backups are scheduled")}
	case newest.Last.IsZero():
		return []finding{found(NoBackupYet, cluster, "this cluster has no backup yet")}
	case now.Sub(newest.Last) > newest.Every.Duration+max(newest.Every.Duration, 10*time.Minute):
		message := fmt.Sprintf("the last backup was at %s, but one is due every %s", timestamp(newest.Last), newest.Every.Duration)
		overdue := found(BackupFailing, cluster, message).about("overdue")
		overdue.Remedy = `run "backup save" to see why`
		return []finding{overdue}
	}
	return nil
}

func judgeRestore(f *Facts) (all []finding) {
	const awaited = "after a restore, units whose lasting data was not in use do not start until "
	for _, name := range f.UnreportedAgents {
		all = append(all, found(AgentUnreported, cluster, awaited+name+" reports").about(name).listed(awaited+"these report", name))
	}
	for _, run := range f.HeldRuns {
		name, _, _ := strings.Cut(run, " (")
		held := found(RunHeld, cluster, "the restored backup lacks the run of "+run)
		all = append(all, held.about(name).listed("runs that the restored backup lacks", run))
	}
	return all
}

// lostQuorum is the problem of a member that has no quorum. An election looks the same, and the remedy can discard data, so that is
// given only for an outage that has lasted.
func lostQuorum(member string, hasLasted bool) finding {
	const message = "has no quorum, so nothing can be written"
	f := found(NoQuorum, cluster, "this member "+message)
	if member != "" {
		f = found(NoQuorum, memberObject(member), "it "+message)
	}
	if !hasLasted {
		f.Remedy = "the members may be electing a leader: try again, with a longer --timeout"
	}
	return f
}
