# shellcheck shell=bash disable=SC2034
# The tests that .ci/run leaves to the part "costly" of .ci/nightly, as a pattern for the name after "Test". They are large runs of
# features that have smaller tests too. Each step of .ci/run lists its slow tests.
costly='ASlowlyReturningFleet.*|ALargeFleetKeepsTime.*|ALargeFleetWaitsLonger.*' # agent
costly+='|LargeArray|ArrayWaitsForItsArchive' # internal/tests/sets
costly+='|SecretRotatesUnderTraffic|SecretAfterADisaster|SecretIsAdopted|CredentialOutlastsTheCA' # internal/tests/outages
costly+='|SecretGrowsOnlyWithALongerList|SecretReplacesNoRunningMember'
costly+='|ADayInVirtualTime|PostgresMoves' # internal/tests/e2e
costly+='|AcceptedRaceDoesNotFailByChance|SearchWithFewRunsRepeats' # controller/controllertest
costly+='|InputsAreLearnedFromTheCode|BugsOfPlacementAreFound' # controller/controllertest/managertest
costly+='|Operator' # compat/kubebuilder
