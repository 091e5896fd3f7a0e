# The checks that .golangci.yml leaves out. They analyze the functions of every dependency, which triples the time of a cold run.
version: "2"
linters:
  default: none
  enable:
    - staticcheck
  settings:
    staticcheck:
      checks: [S1011, SA4017, SA4018, SA4023, SA5012]
