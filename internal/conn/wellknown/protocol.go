package wellknown

// ExplainFull is the value of the parameter explain by which a program asks the server over HTTPS.
const ExplainFull = "full"

// FenceHeader carries a fence over HTTP, in the form of client.Fence.String.
const FenceHeader = "Keelson-Fence"

// PruningHeader carries the mark of origin.AsPruning over HTTP.
const PruningHeader = "Keelson-Pruning"

// TransactionPath is where a client.Transaction is sent to by POST.
const TransactionPath = "/transaction"
