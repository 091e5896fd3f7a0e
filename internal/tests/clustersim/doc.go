// Package clustersim tests that a cluster always comes back. It contains only tests, which use the public API of packages keelson,
// controlplane and agent.
//
// For each seed, TestSimulation runs one or three control planes and two joined nodes in a testing/synctest bubble, over TLS on an
// in-memory network. While an administrator changes workloads, admission rules and built-in objects, the test injects rounds of faults
// (faults_test.go). It then ends the faults and checks that the cluster converges, has lost nothing and leaks no goroutines
// (checks_test.go, goroutines_test.go).
//
//	go test ./internal/tests/clustersim -run Simulation                                     # one seed, or six with KEELSON_LONG_TESTS=1
//	go test ./internal/tests/clustersim -run Simulation -seeds 2000 -longest 1m -v          # many, with progress
//	go test ./internal/tests/clustersim -run Simulation -seed 17 -seeds 1 -logs             # one, with the logs of all components
//	go test ./internal/tests/clustersim -run Mutations -mutations
//
// TestAgents takes the same flags. It runs three members without pods, three agents and two kinds of unit with every policy
// (units_test.go), through faults that include freezes, name takeovers and restores (fleetfaults_test.go). It checks every start and stored
// version of a unit (unithistory_test.go), and at the end the phases, the queue (fleetchecks_test.go) and the tokens.
//
// TestSets rolls out a set of units through the same faults, and checks its surge, its availability and its busy units at every revision
// (setbounds_test.go).
//
// Those faults include machines that are cloned, replaced, broken or drained, full disks, expired certificates and wrong clocks
// (machinefaults_test.go). TestUnluckyAgent combines them on one agent. TestMachines injects them one at a time during rollouts and drains,
// and checks that each is visible and heals by itself. Units are goroutines here; package agent tests real processes. A wrong clock affects
// only certificates.
//
// TestData runs an ordered set with lasting data and units with their own, in addition to an array, a warm pool and a whole gang. It adds
// long losses of machines and outages of the control plane to the faults (datafaults_test.go). It checks each use of a directory against
// what was ordered and what was really lost (datahistory_test.go), and that no index succeeds and no unit is claimed twice
// (grouphistory_test.go).
//
// TestDataOrders rolls out, scales, drains, deletes and re-creates an ordered set, a perAgent set and a stored set of replicas, through
// faults that lose no disk. No directory may disappear, and no unit start empty beside earlier data, without an order.
//
// TestTransfers moves, exports and imports the data of running, sleeping, suspended and ordered units (transfercalls_test.go). At each
// step, it crashes, cuts off or fills the source, the target, the leader or the caller, or restores a backup from before or during the call
// (transferfaults_test.go). Every start must find all acknowledged writes, and no other run (homes_test.go). A unit that waits must report
// why, and in the end the disks have only what the units use. 120 seeds have each fault at each step of a move.
//
// TestService is the user of units. Each seed draws apps with random features (features_test.go), which clients use through a gateway in
// each member and often one over HTTPS (clients_test.go), while a planned operation or a fault happens (triggers_test.go). A broken promise
// (verdict_test.go) fails the test, unless testdata/known-failures.txt lists it for that trigger. -v shows the pairs of features covered.
//
//	go test ./internal/tests/clustersim -run Service -budget 10m -v                          # all triggers in turn
//	go test ./internal/tests/clustersim -run Service -strict -triggers drain,scale -seeds 6  # without the known failures
//	go test ./internal/tests/clustersim -run Service -triggers rollout -features ordered,data
//
// Some triggers leave things alive and useless (healthfaults_test.go): a replica or a template with a flaw that may show only after a delay
// (flaws_test.go), a dependency that fails every version, a machine that goes off during a rollout, or a client that provokes errors. Their
// sets have random sizes, budgets, minReadySeconds and concurrency. Clients give up, may be sparse, and thin out during long waits
// (traffic_test.go). While a healthy replica has capacity, nine of ten requests must be served (served_test.go). Once a flaw is evident,
// its rollout must take no further good unit or machine (badrollout_test.go), also if units are deleted, the set is scaled to
// zero, or the template is applied again (lastgood_test.go). Only some seeds of such a trigger meet a given fault:
//
//	go test ./internal/tests/clustersim -run Service -strict -triggers bad-machine -seeds 100 -longest 5m
//
// The triggers traffic-* have what real clients do: one address for all users, health checks, abandoned polls, responses that break late,
// batches, hasty clients and cold starts (realclients_test.go). With these and those of health, each gateway must have reported what its
// clients saw.
//
// TestService also runs the command status (commandline_test.go). Once clients, a controller, a watch or a gateway have been failing for a
// minute, a problem must name the cause, and without a fault there must be none (problems_test.go, loopfaults_test.go). Most seeds have a
// gateway in its own process, and some outlive their certificates (gatewayprocess_test.go).
//
// TestOperations takes the flags too. It runs members that join by token, and behind their load balancer a node and remote informers
// (operations_test.go). Its incidents are closed ports, slow or hanging disks, changed addresses and concurrent changes of membership
// (sitemembers_test.go), and restores, recoveries and copied or reverted directories (sitedata_test.go). At the end, every member must have
// exactly the acknowledged writes, and the informers and the node must equal the store (siteclients_test.go).
//
// Delays and outages last from a second to an hour, evenly by magnitude, so that they fall on both sides of the product's timers
// (span_test.go). A virtual hour takes about 40 s of CPU time, so without -seeds or -budget they last at most a minute. -longest sets that
// limit. Many short seeds find more races than a few long ones.
//
// A seed fixes the topology and the random choices, but not the order in which goroutines run. Use -count to repeat a seed whose failure
// depends on a race.
//
// TestMutations tests the simulation itself: it builds the cluster with known bugs and expects the simulation to fail.
//
// Virtual time cannot jump, and neither the store's log nor an agent loses unsynced writes here; package store simulates that.
package clustersim
