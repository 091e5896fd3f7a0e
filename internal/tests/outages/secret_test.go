package outages

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/store"
)

func listing(hosts ...string) func(*controlplane.JoinConfig) {
	return func(j *controlplane.JoinConfig) { j.Servers = urls(hosts...) }
}

func withSecret(secret string) func(*controlplane.JoinConfig) {
	return func(j *controlplane.JoinConfig) { j.Secret = secret }
}

func TestSecretWaitsForALateReplica(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.worker("w", d.credential(d.secret))
		z, x := d.start("z"), d.start("x")
		require.ErrorContains(t, x.ready(), "waiting for y:6443")
		require.ErrorContains(t, z.Health(), "waiting for y:6443")
		d.requireLogged("x", "waiting for y:6443")
		d.requireLogged("w", "waiting for a member that is ready")

		d.up("y")
		names := d.requireOneCluster()
		require.Regexp(t, `^y-[a-z2-7]{5}$`, names["y"])
		d.awaitWorker("x", "w")
		require.NoError(t, x.Health())
		require.NoError(t, z.write("first"))

		// A restart needs only a quorum.
		d.stop("x", "y", "z")
		d.up("y", "z")
		d.up("x")
		require.Equal(t, names, d.requireOneCluster())
		d.requireWritten("first")

		require.NoError(t, filepath.WalkDir(d.dir, func(path string, entry fs.DirEntry, err error) error {
			data, _ := os.ReadFile(path) // a directory has none
			require.False(t, clustersecret.Appears(string(data)), path)
			return err
		}))
	})
}

func TestSecretReplacesALostDisk(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.up("x", "y", "z")
		before := d.requireOneCluster()
		require.NoError(t, d.running["x"].write("kept"))

		// The first of the list would found the cluster, if it were new.
		d.Silence(func(a, b string) bool { return a == "x" && b != "x" })
		d.wipe("x")
		require.ErrorContains(t, d.start("x").ready(), "waiting for y:6443")

		// One member is no quorum for removing the old x.
		d.Silence(func(a, b string) bool { return a == "z" && b != "z" })
		require.ErrorContains(t, d.running["x"].ready(), "waiting for a place in the cluster")

		// Members that are not ready still have data.
		d.Silence(func(a, b string) bool { return a == "y" && b == "z" })
		d.stop("x", "y", "z")
		d.start("y")
		d.start("z")
		require.ErrorContains(t, d.start("x").ready(), "waiting to join the cluster of y:6443")

		d.Silence(nil)
		d.up()
		after := d.requireOneCluster()
		require.NotEqual(t, before["x"], after["x"])
		require.Equal(t, before["y"], after["y"])
		d.requireWritten("kept")

		d.stop("y")
		for _, lost := range []string{"store", "initialized"} {
			require.NoError(t, os.RemoveAll(filepath.Join(d.dir, "y", lost)))
		}
		require.ErrorContains(t, d.start("y").ready(), "empty DataDir to return as a new member")
	})
}

// The founder x loses its disk when only y has its charter. z then gets it from y.
func TestSecretSurvivesTheFounder(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.start("y")
		d.start("z")
		time.Sleep(time.Minute) // they now ask far less often than x will
		d.start("x")
		charterOf := func(host string) []store.Peer {
			state, err := membership.Load(filepath.Join(d.dir, host))
			require.NoError(t, err)
			if state == nil {
				return nil
			}
			return state.Founders
		}
		for charterOf("x") == nil {
			time.Sleep(time.Millisecond)
		}
		d.stop("z")
		require.Nil(t, charterOf("z"))
		d.up()
		founders := charterOf("x")
		require.NoError(t, d.running["y"].write("kept"))

		d.wipe("x")
		require.Error(t, d.start("x").ready())
		d.up("z")
		d.requireOneCluster()
		require.Equal(t, founders, charterOf("z"))
		d.requireWritten("kept")
	})
}

func TestSecretRejectsDifferentLists(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		x, y, z := d.start("x"), d.start("y"), d.start("z", listing("y", "z"))
		time.Sleep(time.Minute)
		for _, r := range []*replica{x, y, z} {
			require.ErrorContains(t, r.Health(), "no cluster is founded while Servers differ")
		}
		require.ErrorContains(t, d.start("stranger").ready(), "each of Servers is another control plane")
		d.wipe("stranger")

		// The order does not matter, and a member that cannot reach itself is told its address.
		d.wipe("z")
		d.Silence(func(a, b string) bool { return a == "z" && b == "z" })
		require.ErrorContains(t, d.start("z").ready(), "has not found itself in Servers")
		d.stop("z")
		d.start("z", listing("z", "x", "y"), func(j *controlplane.JoinConfig) { j.Address = "z:6443" })
		d.up()
		d.requireOneCluster()

		// Once there is a cluster, a longer list adds a member.
		require.NoError(t, d.start("a", listing("a", "x", "y", "z")).ready())
		d.requireOneCluster()
	})
}

// A member that lists only itself founds a cluster whenever its disk is empty.
func TestSecretGrowsOnlyWithALongerList(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.hosts = []string{"x", "y"}
		require.NoError(t, d.start("x", listing("x")).write("kept"))
		require.ErrorContains(t, d.start("y").ready(), "restart it with all members in Servers")
		d.stop("x")
		d.up("x")
		names := d.requireOneCluster()
		d.requireWritten("kept")

		// Nothing can keep an operator from shortening the list again.
		s, err := d.running["y"].Store(t.Context())
		require.NoError(t, err)
		require.Empty(t, membership.Founders(t.Context(), s))
		d.stop("x")
		require.NoError(t, d.start("x", listing("x")).ready())
		time.Sleep(5 * time.Second)
		require.Equal(t, []string{names["x"]}, membership.Founders(t.Context(), s))
	})
}

func TestSecretReplacesNoRunningMember(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.up("x", "y", "z")
		before := d.requireOneCluster()

		// The name y now leads to a machine with an empty disk, and the former one keeps its connections.
		former := d.running["y"]
		d.dir = t.TempDir()
		require.ErrorContains(t, d.start("y").ready(), "still runs")
		require.NoError(t, former.write("kept"))

		require.NoError(t, former.stop())
		d.up()
		require.NotEqual(t, before["y"], d.requireOneCluster()["y"])
		d.requireWritten("kept")
	})
}

// The disk of y is a copy from while x was waiting, and y's own name resolves late.
func TestSecretWithACopyOfAWaitingReplica(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.hosts = []string{"x", "y"}
		d.start("x")
		time.Sleep(time.Second)
		require.NoError(t, os.CopyFS(filepath.Join(d.dir, "y"), os.DirFS(filepath.Join(d.dir, "x"))))
		d.Silence(func(a, b string) bool { return a == "y" && b == "y" })
		d.start("y")
		time.Sleep(10 * time.Second)

		d.Silence(nil)
		d.up()
		require.Regexp(t, "^y-", d.requireOneCluster()["y"])
	})
}

func TestSecretKeepsARemovedMemberOut(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.up("x", "y", "z")
		x := d.running["x"]
		require.NoError(t, x.RemoveMember(t.Context(), d.requireOneCluster()["z"]))
		require.ErrorIs(t, d.failure(d.running["z"].task), store.ErrNotMember)
		require.ErrorIs(t, d.start("z").ready(), store.ErrNotMember)

		d.wipe("z")
		err := d.start("z").ready()
		require.ErrorIs(t, err, store.ErrNotMember)
		require.ErrorContains(t, err, "MemberToken")

		token, err := x.MemberToken(t.Context(), time.Hour)
		require.NoError(t, err)
		hash, err := x.CAHash(t.Context())
		require.NoError(t, err)
		require.NoError(t, d.start("z", func(j *controlplane.JoinConfig) { j.CAHash, j.Token = hash, token }).ready())

		// From now on, the secret suffices again.
		d.wipe("z")
		d.up("z")
		d.requireOneCluster()
	})
}

func TestSecretOfAnotherCluster(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		other := controlplane.NewSecret()
		x, y, z := d.start("x"), d.start("y"), d.start("z", withSecret(other))
		time.Sleep(time.Minute)
		for _, r := range []*replica{x, y, z} {
			require.ErrorIs(t, r.Health(), clustersecret.ErrOtherSecret)
		}
		d.wipe("z")
		d.up("z")

		// An agent passes over a server of another cluster, and gives up if all are.
		names := d.requireOneCluster()
		d.wipe("z")
		require.NoError(t, d.start("z", withSecret(other), listing("z")).ready())
		for i := range 3 { // they begin at different servers
			d.worker(fmt.Sprint("w", i), d.credential(d.secret))
			d.awaitWorker("x", fmt.Sprint("w", i))
		}
		strays, err := client.For(d.running["z"].Client(), machines).List(t.Context())
		require.NoError(t, err)
		require.Empty(t, strays.Items)
		require.ErrorContains(t, d.failure(d.worker("lost", d.credential(controlplane.NewSecret()))), "Token is not the credential")

		members, err := x.Members(t.Context())
		require.NoError(t, err)
		require.Equal(t, names["z"], members[2].Name, "a server with another secret replaces nobody")
	})
}

func TestSecretRotatesUnderTraffic(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		old, next := d.secret, controlplane.NewSecret()
		d.up("x", "y", "z")
		veteran := d.worker("veteran", d.credential(old))
		d.awaitWorker("x", "veteran")

		// While each member restarts, another takes writes, and a new agent joins with both credentials.
		var written []string
		for round, secret := range []string{old + "," + next, next} {
			d.secret = secret
			for i, host := range d.hosts {
				otherHost, name := d.hosts[(i+1)%3], fmt.Sprintf("%s%d", host, round)
				other := d.running[otherHost]
				var writing sync.WaitGroup
				var errs [5]error
				writing.Go(func() {
					for n := range errs {
						errs[n] = other.write(fmt.Sprintf("%s-%d", name, n))
						time.Sleep(200 * time.Millisecond)
					}
				})
				d.worker(name, d.credential(next+","+old))
				d.stop(host)
				d.up(host)
				writing.Wait()
				for n, err := range errs {
					require.NoError(t, err)
					written = append(written, fmt.Sprintf("%s-%d", name, n))
				}
				d.awaitWorker(otherHost, name)
			}
		}
		d.requireWritten(written...)

		// What has joined stays, and the old values let nothing else in.
		require.NoError(t, veteran.stop())
		d.worker("veteran", d.credential(old))
		d.awaitWorker("x", "veteran")
		require.ErrorContains(t, d.failure(d.worker("late", d.credential(old))), "Token is not the credential")
		d.wipe("z")
		require.ErrorIs(t, d.start("z", withSecret(old)).ready(), clustersecret.ErrOtherSecret)
		d.wipe("z")
		d.up("z")
		d.requireOneCluster()
	})
}

func TestSecretIsAdopted(t *testing.T) {
	without := func(j *controlplane.JoinConfig) { j.Servers, j.Secret = nil, "" }
	t.Run("by a single control plane", func(t *testing.T) {
		inDeployment(t, func(t *testing.T, d *deployment) {
			require.NoError(t, d.start("y", without).write("kept"))
			d.start("x")
			d.start("z")
			time.Sleep(time.Minute)
			d.stop("y")
			d.up("y")
			require.Equal(t, store.FirstMember, d.requireOneCluster()["y"])
			d.requireWritten("kept")
		})
	})
	t.Run("by members that have joined by token", func(t *testing.T) {
		inDeployment(t, func(t *testing.T, d *deployment) {
			x := d.start("x", without)
			token, err := x.MemberToken(t.Context(), time.Hour)
			require.NoError(t, err)
			hash, err := x.CAHash(t.Context())
			require.NoError(t, err)
			for _, host := range []string{"y", "z"} {
				d.start(host, without, listing("x"), func(j *controlplane.JoinConfig) { j.CAHash, j.Token = hash, token })
			}
			d.up()
			require.NoError(t, x.write("kept"))

			for _, host := range d.hosts {
				d.stop(host)
				d.up(host)
			}
			d.wipe("x")
			d.up("x")
			d.requireOneCluster()
			d.requireWritten("kept")
		})
	})
}

func TestSecretAfterADisaster(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.up("x", "y", "z")
		d.worker("w", d.credential(d.secret))
		d.awaitWorker("x", "w")
		require.NoError(t, d.running["x"].write("saved"))
		var backup bytes.Buffer
		require.NoError(t, d.running["x"].Backup(t.Context(), &backup, controlplane.BackupOptions{}))
		require.False(t, clustersecret.Appears(backup.String()))
		require.NoError(t, d.running["z"].write("later"))

		// Two empty members are a majority, and still found nothing.
		d.wipe("x", "y")
		d.start("x")
		require.Error(t, d.start("y").ready())
		d.stop("z")
		_, err := controlplane.Recover(t.Context(), filepath.Join(d.dir, "z"), nil)
		require.NoError(t, err)
		d.up("z")
		d.requireOneCluster()
		d.requireWritten("saved", "later")

		// A restored member does not serve beside the old cluster.
		d.wipe("y")
		_, err = controlplane.Restore(t.Context(), &backup, filepath.Join(d.dir, "y"), nil, controlplane.BackupOptions{})
		require.NoError(t, err)
		require.ErrorContains(t, d.start("y").ready(), "hold different clusters")
		d.wipe("x", "z")
		d.up("x", "z")
		d.requireOneCluster()
		d.requireWritten("saved")
		d.worker("new", d.credential(d.secret))
		d.awaitWorker("x", "new")
		d.awaitWorker("x", "w")
	})
}
