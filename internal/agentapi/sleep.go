package agentapi

// GatewayGroup has the users that dial on behalf of many others.
const GatewayGroup = "keelson:gateways"
