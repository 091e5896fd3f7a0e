// Package schedsim lets the cluster autoscaler ask the scheduler's plugins where pods would fit if nodes were added or
// removed. It connects controller/cloud and scheduler, which do not import each other.
package schedsim
