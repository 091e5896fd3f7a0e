// Package agentapi holds the names that the agents of custom kinds and the control plane agree on.
//
// An agent is a user whose certificate names its kind, its object and its instance. The instance is a hash of the key with
// which it joined, and distinguishes two machines that have had the same name. The agent's Lease in kube-system is held by
// one instance, and is in one of three states:
//
//	claimed   only acquireTime is set: a token was traded for this name
//	live      renewTime is set: the agent sends heartbeats
//	expired   neither is set: the control plane found it silent, and another enrollment may take the name
//
// Heartbeats do not write the Lease. They renew the agent's session, which is a lease of the store. An agent is silent when it has no
// session and has not written its Lease for the timeout, so agents and control planes without sessions still work.
package agentapi

// Tested in agent.
