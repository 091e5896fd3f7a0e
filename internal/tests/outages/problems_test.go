package outages

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/plane/problems"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// remedies has a row for each cause. provoke returns once the fault has begun, and its result does what the quoted part of the remedy says.
var remedies = []struct {
	cause, quote string
	provoke      func(*scene) (remedy func())
}{
	{cause: problems.NoQuorum, quote: "reconnect the other members", provoke: cutOffMember},
	{cause: problems.ControllersUnreachable, quote: "the network between them", provoke: cutLinkToControllers},
	{cause: problems.ListOutdated, quote: "the log output", provoke: stallLog},
	{cause: problems.MemberUnhealthy, quote: `"member remove y"`, provoke: loseMember},
	{cause: problems.MemberBehind, quote: "check its disk and network", provoke: slowDownMember},
	{cause: problems.MemberWouldFound, quote: "add --join", provoke: foundCluster},
	{cause: problems.EvenVoters, quote: "add a member", provoke: joinOneMember},
	{cause: problems.SecondCluster, quote: `stop it, run "member remove"`, provoke: wipeFounder},
	{cause: problems.DiskLow, quote: "free space", provoke: nearlyFillDisk},
	{cause: problems.DiskFull, quote: "free space", provoke: fillDisk},
	{cause: problems.StorageFull, quote: "delete objects", provoke: fillQuota},
	{cause: problems.ComponentFailing, quote: "remove the cause of the error", provoke: rejectManifest},
	{cause: problems.CertificateDue, quote: `"certificate rotate-ca trust" and the steps`, provoke: ageCA(19)},
	{cause: problems.CertificateExpiring, quote: `"certificate rotate-ca trust" and the steps`, provoke: ageCA(6)},
	{cause: problems.CARotating, quote: `"certificate rotate-ca issue"`, provoke: beginRotation},
	{cause: problems.NoBackups, quote: "--backup-dir", provoke: omitBackups},
	{cause: problems.NoBackupYet, quote: `"backup save"`, provoke: failUploads},
	{cause: problems.BackupFailing, quote: "check the storage", provoke: failUploads},
	{cause: problems.RetentionFailing, quote: "allow the server to delete", provoke: failDeletions},
	{cause: problems.RestoreUnsafe, quote: `"backup save" takes a new one`, provoke: corruptBackup},

	{cause: problems.MachineNotReady, quote: "reach the API", provoke: cutAgent},
	{cause: problems.AgentUnhealthy, quote: "free space", provoke: fillAgentDisk},
	{cause: problems.AgentNotWatching, quote: "check authorizers", provoke: denyWatches},
	{cause: problems.AgentOutdated, quote: "upgrade the agent", provoke: outdateAgent},
	{cause: problems.AgentClosed, quote: "repair the machine, and restart its agent", provoke: breakMachine},
	{cause: problems.AgentCordoned, quote: `"uncordon NAME"`, provoke: cordonAgent},
	{cause: problems.NameDrained, quote: `"uncordon NAME"`, provoke: deleteDrainedAgent},
	{cause: problems.EnrollmentHeld, quote: "approve", provoke: holdEnrollment},
	{cause: problems.GatewayLost, quote: `"delete lease gateway.edge -n kube-system"`, provoke: cutGateway},
	{cause: problems.GatewayExpiring, quote: "remove what keeps it from renewing", provoke: blockGatewayRenewal},
	{cause: problems.GatewayExpired, quote: `restart the gateway with a token`, provoke: expireGateway},
	{cause: problems.GatewayFailing, quote: "restore its permissions", provoke: denyGateway},
	{cause: problems.CertificateInvalid, quote: "replace its files", provoke: outliveHTTPS},
	{cause: problems.CertificateFailing, quote: "remove the cause of the error", provoke: botchRenewal},
	{cause: problems.SetUnavailable, quote: `"logs" for its units`, provoke: breakServingSet},
	{cause: problems.SetNotReady, quote: `"rollout status"`, provoke: breakServingSet},
	{cause: problems.RequestsFailing, quote: "repair what they depend on", provoke: failRequests},
	{cause: problems.UnitAvoided, quote: "delete it", provoke: hangReplica},
	{cause: problems.CrashLoop, quote: "correct the spec or what it depends on", provoke: crashUnit},
	{cause: problems.StartFailing, quote: "provide what the error names", provoke: failPreparation},
	{cause: problems.DataStranded, quote: `"data give-up"`, provoke: strandData},
	{cause: problems.DataDrained, quote: `"uncordon"`, provoke: drainPerAgentData},
	{cause: problems.DataDelayed, quote: `"explain"`, provoke: pinAwayFromData},
	{cause: problems.DataUnowned, quote: `"data remove"`, provoke: abandonData},
	{cause: problems.DataUndecided, quote: `"data give-up app/db -n default"`, provoke: restoreWithoutUnit},
	{cause: problems.DataInReplicas, quote: agentapi.DisposableDataAnnotation, provoke: keepDataInReplicas},
	{cause: problems.AgentUnreported, quote: "start the agent", provoke: restoreWithoutAgent},
	{cause: problems.RunHeld, quote: "apply the manifests", provoke: restoreOldTemplate},
	{cause: problems.StartHeld, quote: "do what the message says", provoke: restoreOldTemplate},

	{cause: problems.ObjectUnhealthy, quote: "correct what its condition names", provoke: degradeObject},
	{cause: problems.DeletionStuck, quote: "remove the finalizer", provoke: holdDeletion},
	{cause: problems.ReconcileFailing, quote: "a change of the object retries it", provoke: failReconciles},
	{cause: problems.ReconcileHung, quote: "restore what the controller waits for", provoke: hangReconciles},
	{cause: problems.InformerFailing, quote: "remove the cause of the error", provoke: failInformer},
	{cause: problems.SchedulingFailing, quote: "repair the scheduler plugin", provoke: failPlugin},
}

func TestEachCauseHasARemedyAndADescription(t *testing.T) {
	var tested []string
	for _, row := range remedies {
		tested = append(tested, row.cause)
	}
	require.ElementsMatch(t, problems.Causes(), tested)
	var documented []string
	for _, cause := range problems.Causes() {
		documented = append(documented, "| `"+cause+"` | "+string(problems.SeverityOf(cause))+" |")
	}
	require.Equal(t, documented, findIn(t, "../../../docs/problems.md", "\\| `[A-Z]\\w+` \\| \\w+ \\|"))
}

func TestRemedies(t *testing.T) {
	testenv.Long(t)
	for _, row := range remedies {
		t.Run(row.cause, func(t *testing.T) {
			inScene(t, func(s *scene) {
				remedy := row.provoke(s)
				p := s.awaitProblem(row.cause)
				require.Contains(s.t, p.Remedy, row.quote)
				require.NotEmpty(s.t, p.Message)
				require.False(s.t, p.Since.IsZero() || p.Since.After(time.Now()), p.Since)
				remedy()
				limit := 5 * time.Minute
				if row.cause != problems.CrashLoop {
					s.await(limit, func(l adminapi.ProblemList) bool { return find(l.Current, row.cause) == nil })
				}
				if find(s.list().Current, problems.CrashLoop) != nil { // a set whose units have failed has that too
					limit += 10 * time.Minute
				}
				s.await(limit, func(l adminapi.ProblemList) bool { return l.Healthy() && find(l.Current, row.cause) == nil })
				if p.Severity == adminapi.Notice || row.cause == problems.ControllersUnreachable { // only the member that was asked knew
					return
				}
				list := s.await(time.Minute, func(l adminapi.ProblemList) bool { return find(l.Ended, row.cause) != nil })
				ended := find(list.Ended, row.cause)
				require.True(s.t, ended.Ended.After(ended.Since), "%+v", ended)
			})
		})
	}
}

// scene is a cluster with a problem. It has either a fleet, or a site and the member at which the operator looks.
type scene struct {
	t      *testing.T
	fleet  *agenttest.Fleet
	site   *Site
	member *Member
}

func inScene(t *testing.T, test func(*scene)) {
	synctest.Test(t, func(t *testing.T) { test(&scene{t: t}) })
}

func (s *scene) plane() *controlplane.ControlPlane {
	if s.fleet != nil {
		return s.fleet.ControlPlane()
	}
	return s.member.ControlPlane
}

func (s *scene) client() client.Client { return s.plane().Client() }

func (s *scene) must(err error) {
	s.t.Helper()
	require.NoError(s.t, err)
}

// get decodes the response to a user's request.
func (s *scene) get(user authn.User, target string, into any) {
	s.t.Helper()
	response := httptest.NewRecorder()
	s.plane().HandlerFor(user).ServeHTTP(response, httptest.NewRequestWithContext(s.t.Context(), http.MethodGet, target, nil))
	require.Equal(s.t, http.StatusOK, response.Code, response.Body.String())
	s.must(json.Unmarshal(response.Body.Bytes(), into))
}

// list returns what the dashboard shows an administrator.
func (s *scene) list() (list adminapi.ProblemList) {
	s.get(authn.System("admin"), adminapi.ProblemsPath, &list)
	return list
}

func (s *scene) await(limit time.Duration, holds func(adminapi.ProblemList) bool) adminapi.ProblemList {
	s.t.Helper()
	for deadline := time.Now().Add(limit); ; time.Sleep(time.Second) {
		list := s.list()
		if holds(list) {
			return list
		}
		require.True(s.t, time.Now().Before(deadline), "after %s, the problems are:\n%s\nand these have ended:\n%s", limit,
			describe(list.Current), describe(list.Ended))
	}
}

// awaitProblem allows the minute that the manual promises.
func (s *scene) awaitProblem(cause string) adminapi.Problem {
	s.t.Helper()
	return *find(s.await(time.Minute, func(l adminapi.ProblemList) bool { return find(l.Current, cause) != nil }).Current, cause)
}

func find(all []adminapi.Problem, cause string) *adminapi.Problem {
	if at := slices.IndexFunc(all, func(p adminapi.Problem) bool { return p.Cause == cause }); at >= 0 {
		return &all[at]
	}
	return nil
}

func describe(all []adminapi.Problem) string {
	var lines []string
	for _, p := range all {
		lines = append(lines, p.Cause+" "+p.Object.String()+": "+p.Message)
	}
	return strings.Join(lines, "\n")
}
