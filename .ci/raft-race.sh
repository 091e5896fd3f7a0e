# shellcheck shell=bash disable=SC2034
# The tests that .ci/run and .ci/nightly run only without the race detector, as a pattern for the name after "Test".
#
# They move a running member, and can meet a race in hashicorp/raft v1.7.3: it reads a follower's ID while it rewrites it with the same
# value.
raft_race='MembersFindEachOther|SwapUnder.*|OthersAtOld.*|Hint(Needs|IsA).*|LearnerMoves|RestartBeforeTheConf.*|OutdatedOriginal.*' # store
raft_race+='|CopyOfAMember.*|NoSecondVote.*|SnapshotIsInstalledAfter.*'
raft_race+='|MembersChangeAddresses' # controlplane
raft_race+='|Operations' # internal/tests/clustersim
